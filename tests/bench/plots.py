"""Draws the results of the benchmarks `scaling` and `balancing` as SVG."""

import math
import statistics

COLORS = ["#d60", "#16c", "#888"]
LEFT, RIGHT, TOP, BOTTOM = 60, 615, 60, 260


def text(x: float, y: float, content: str, anchor: str = "middle", color: str = "black") -> str:
    return f"<text x='{x:.0f}' y='{y:.0f}' text-anchor='{anchor}' fill='{color}'>{content}</text>"


def height(share: float) -> float:
    return BOTTOM - (BOTTOM - TOP) * share


def image(title: str, legend: list[str], scale: list[str], parts: list[str]) -> str:
    """Returns `parts` over a grid, whose lines have the labels in `scale` from the bottom up."""
    head = ["<svg xmlns='http://www.w3.org/2000/svg' width='640' height='290' font-family='sans-serif' font-size='13'>",
            "<rect width='640' height='290' fill='white'/>", text(LEFT, 20, title, "start")]
    head += [text(LEFT + 185 * index, 40, name, "start", COLORS[index]) for index, name in enumerate(legend)]
    for index, label in enumerate(scale):
        y = height(index / (len(scale) - 1))
        head += [f"<path d='M{LEFT} {y:.0f}H{RIGHT}' stroke='#ddd'/>", text(LEFT - 8, y + 4, label, "end")]
    return "\n".join([*head, *parts, "</svg>\n"])


def bar_plot(title: str, rows: dict[str, dict[str, list[float | None]]], columns: list[str]) -> str:
    """Draws a group of up to three bars for each row. Leaves out the failed rounds."""
    groups = {name: [[value for value in row.get(column, []) if value] for column in columns]
              for name, row in rows.items()}
    top = 2 * math.ceil(max((value for bars in groups.values() for bar in bars for value in bar), default=1) / 2)
    parts = []
    for group, (name, bars) in enumerate(groups.items()):
        middle = LEFT + (RIGHT - LEFT) * (group + 0.5) / len(groups)
        parts.append(text(middle, BOTTOM + 18, name))
        for index, rounds in enumerate(bars):
            x = middle + 44 * (index - (len(bars) - 1) / 2)
            if rounds:
                parts.append(f"<path d='M{x:.0f} {BOTTOM}V{height(statistics.median(rounds) / top):.0f}' "
                             f"stroke='{COLORS[index]}' stroke-width='38'/>")
            parts += [f"<circle cx='{x:.0f}' cy='{height(value / top):.0f}' r='3'/>" for value in rounds]
    return image(title, columns, [str(value) for value in range(0, top + 1, 2)], parts)


def load_plot(title: str, loads: dict[str, list[float]], moves: list[int]) -> str:
    """Draws up to three nodes' loads, which have one value per second. Marks the seconds in `moves`."""
    seconds = max(map(len, loads.values()))

    def x(second: int) -> float:
        return LEFT + (RIGHT - LEFT) * second / seconds

    parts = [text(x(second), BOTTOM + 18, f"{second} s") for second in range(0, seconds + 1, 15)]
    parts += [f"<path d='M{x(second):.0f} {TOP}V{BOTTOM}' stroke='black' stroke-dasharray='3'/>" for second in moves]
    for color, values in zip(COLORS, loads.values(), strict=False):
        points = " ".join(f"{x(second):.0f},{height(value):.0f}" for second, value in enumerate(values))
        parts.append(f"<polyline points='{points}' fill='none' stroke='{color}' stroke-width='2'/>")
    return image(title, list(loads), [f"{percent} %" for percent in range(0, 101, 25)], parts)
