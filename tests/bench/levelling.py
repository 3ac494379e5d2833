"""Judges and draws the samples of the endurance run. A sample is (minute, measure, member, value)."""

from collections import defaultdict
from statistics import median

# The title, and the growth that counts as noise: a fraction of the earlier value plus a constant.
MEASURES = {
    "memory": ("Resident memory, MiB", 0.05, 2),
    "descriptors": ("Open file descriptors", 0.1, 2),
    "disk": ("Disk use, MiB", 0.1, 4),
    "latency": ("Confirm latency of single messages, ms", 0.5, 2),
}
COLORS = ["#0072b2", "#d55e00", "#009e73", "#cc79a7", "#e69f00"]


def series(samples, measure):
    """Returns the (minute, value) pairs of each member."""
    found = defaultdict(list)
    for minute, _, member, value in (sample for sample in samples if sample[1] == measure):
        found[member].append((minute, value))
    return dict(sorted(found.items()))


def growing(samples):
    """Describes each series whose median in the last quarter of the run clearly exceeds that in the third quarter."""
    end, problems = samples[-1][0], []
    for measure, (_, fraction, constant) in MEASURES.items():
        for member, points in (series(samples, measure) or {"all members": []}).items():
            third, last = ([value for minute, value in points if quarter < 4 * minute / end <= quarter + 1]
                           for quarter in (2, 3))
            if not third or not last:
                problems.append(f"{measure} of {member} has no samples")
            elif median(last) > median(third) * (1 + fraction) + constant:
                problems.append(f"{measure} of {member} grows from {median(third):g} to {median(last):g}")
    return problems


def chart(samples):
    """Returns an SVG image with one panel for each measure."""
    end = samples[-1][0] if samples else 1
    parts = [f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 800 {170 * len(MEASURES)}" '
             'font-family="sans-serif" font-size="12"><rect width="100%" height="100%" fill="white"/>']
    for panel, (measure, (title, *_)) in enumerate(MEASURES.items()):
        lines = series(samples, measure)
        top = max((value for points in lines.values() for _, value in points), default=0) or 1
        parts.append(f'<g transform="translate(50 {170 * panel + 25})"><text y="-8" font-weight="bold">{title}</text>'
                     '<rect width="700" height="120" fill="none" stroke="#bbb"/>'
                     f'<g text-anchor="end"><text x="-5" y="10">{top:.0f}</text><text x="-5" y="120">0</text></g>')
        parts += [f'<text x="{175 * i}" y="134" text-anchor="middle">{end * i / 4:.3g} min</text>' for i in range(5)]
        for row, (member, points) in enumerate(lines.items()):
            path = " ".join(f"{700 * minute / end:.0f},{120 - 120 * value / top:.1f}" for minute, value in points)
            parts.append(f'<polyline points="{path}" fill="none" stroke="{COLORS[row]}"/>'
                         f'<text x="708" y="{12 + 15 * row}" fill="{COLORS[row]}">{member}</text>')
        parts.append("</g>")
    return "\n".join(parts) + "\n</svg>\n"
