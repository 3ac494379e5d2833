#!/usr/bin/python3 -B
"""Injects random faults into real replicated clusters, and checks what their clients saw. See README.md."""

import argparse
import json
import math
import os
import random
import shutil
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from faults import GROUPS, KINDS
from summary import markdown, summarize

HERE = Path(__file__).resolve().parent
# A new cluster starts after this many rounds, which bounds a history and the time to repeat a failure.
MAX_TRIAL_ROUNDS = 50
# The end of the PID namespace ends every process of a trial, also if this program is killed.
UNSHARE = ["setpriv", "--pdeathsig=KILL", "unshare", *(["--map-root-user"] if os.geteuid() else []),
           "--net", "--mount", "--pid", "--kill-child"]


def parse_arguments():
    def positive(text):
        if int(text) < 1:
            raise ValueError
        return int(text)

    def seconds(text):
        if not 0 < float(text) <= 60:
            raise ValueError
        return float(text)

    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seed", type=int, default=random.randrange(10**9), help="default: random")
    parser.add_argument("--rounds", type=positive, default=4, help="the total number of faults (default: 4)")
    parser.add_argument("--clusters", type=positive, default=1, help="clusters that run at a time (default: 1)")
    parser.add_argument("--nodes", type=int, choices=(3, 4), default=3, help="nodes per cluster (default: 3)")
    parser.add_argument("--kinds", nargs="+", choices=[*KINDS, *GROUPS], default=list(KINDS), metavar="KIND",
                        help=f"the faults to choose from, or the groups {' and '.join(GROUPS)} "
                        f"(default: all of {', '.join(KINDS)})")
    parser.add_argument("--delays", nargs=2, type=seconds, metavar=("MIN", "MAX"),
                        help="the range of the slow faults' delays, in seconds (default: depends on the fault)")
    parser.add_argument("--output", type=Path, help="a new directory for the summary, histories and logs "
                        "(default: a temporary directory, which is kept only after a failure)")
    options = parser.parse_args()
    if options.output and options.output.exists():
        parser.error(f"{options.output} already exists")
    options.kinds = [kind for name in options.kinds for kind in GROUPS.get(name, [name])]
    return options


def run_trial(directory, environment, **settings):
    directory.mkdir()
    with open(directory / "trial.log", "w") as log:
        code = subprocess.call([*UNSHARE, sys.executable, "-B", HERE / "trial.py", directory, json.dumps(settings)],
                               env=environment, stdout=log, stderr=log)
    if code == 0:
        result = json.loads((directory / "result.json").read_text())
    else:
        violation = {"rule": "trial failed", "detail": (directory / "trial.log").read_text()[-3000:]}
        result = {"seed": settings["seed"], "rounds": [], "counts": {}, "violations": [violation]}
    lines = [f"--seed {settings['seed']} --rounds {settings['rounds']}: {len(result['violations'])} violations"]
    lines += [f"  {each['rule']}: {each['detail']}" for each in result["violations"][:5]]
    print("\n".join(lines), flush=True)
    return result


def main():
    options = parse_arguments()
    print(f"seed {options.seed}", flush=True)
    if subprocess.call([*UNSHARE, "true"]):
        sys.exit("error: cannot create namespaces\nhint: run as root, or allow unprivileged user namespaces")
    output = (options.output or Path(tempfile.mkdtemp(prefix="segue-faults-"))).resolve()
    output.mkdir(parents=True, exist_ok=True)
    started = time.monotonic()
    count = min(options.clusters * math.ceil(options.rounds / options.clusters / MAX_TRIAL_ROUNDS), options.rounds)
    with tempfile.TemporaryDirectory() as client, ThreadPoolExecutor(options.clusters) as pool:
        subprocess.run([sys.executable, "-m", "pip", "--quiet", "--no-cache-dir", "install", "--no-build-isolation",
                        "--no-index", "--root-user-action=ignore", "--no-deps", "--target", client,
                        HERE.parents[1] / "client/python"], check=True)
        environment = os.environ | {"PYTHONPATH": f"{client}:{HERE.parent / 'operations/support'}",
                                    "PATH": os.environ["PATH"] + ":/usr/sbin"}
        trials = list(pool.map(
            lambda i: run_trial(output / f"seed-{options.seed + i}", environment, seed=options.seed + i,
                                rounds=len(range(i, options.rounds, count)), nodes=options.nodes, kinds=options.kinds,
                                slowness=options.delays),
            range(count)))

    run = {name: getattr(options, name) for name in ("seed", "rounds", "clusters", "nodes")}
    summary = summarize(run | {"cpus": os.cpu_count(), "seconds": round(time.monotonic() - started)}, trials)
    (output / "summary.json").write_text(json.dumps(summary, indent=2) + "\n")
    (output / "summary.md").write_text(markdown(summary))
    print("\n" + markdown(summary))
    if summary["violations"]:
        sys.exit(f"FAILED; the histories and logs are in {output}")
    if not options.output:
        shutil.rmtree(output)


if __name__ == "__main__":
    main()
