"""The timeline of a record, as text and as a picture."""

from html import escape

from record import Period, Record

LABEL_WIDTH, PIXELS_PER_SECOND, ROW_HEIGHT = 330, 4, 16


def acknowledgements(record: Record) -> list[Period]:
    periods, newest = [], {}
    for ack in record.acks:
        name = f"{ack.service} in {ack.region} to the {ack.client} client"
        if name not in newest or ack.at - newest[name].end > 1:
            newest[name] = Period(name, ack.at)
            periods.append(newest[name])
        newest[name].end = ack.at
    return periods


def groups(record: Record) -> list[tuple[str, str, list[Period]]]:
    faults = [Period(f"{own.name} {own.text}", own.start, own.end) for own in record.conditions]
    return [
        ("EVENT", "black", record.events),
        ("fault", "firebrick", faults),
        ("acks", "seagreen", acknowledgements(record)),
        ("step", "steelblue", record.steps),
        ("page", "darkorange", record.alerts),
        ("command", "purple", record.commands),
    ]


def as_text(record: Record) -> str:
    entries = [(own, title) for title, _, periods in groups(record) for own in periods]
    entries += [(own, "notice") for own in record.notices if all(own.text != alert.text for alert in record.alerts)]
    entries += [(own, "state") for own in record.states]
    entries.sort(key=lambda entry: entry[0].start)
    return "".join(
        f"{own.start:5.1f} {own.end or record.now():5.1f} {title} {own.name}: {own.text}\n" for own, title in entries
    )


def as_svg(record: Record) -> str:
    rows: dict[str, int] = {}
    shapes, end = [], record.now()
    for title, colour, periods in groups(record):
        for own in periods:
            y = rows.setdefault(f"{title}: {own.name}", (len(rows) + 2) * ROW_HEIGHT)
            x, width = LABEL_WIDTH + own.start * PIXELS_PER_SECOND, ((own.end or end) - own.start) * PIXELS_PER_SECOND
            box = f'x="{x:.0f}" y="{y - 10}" width="{max(width, 2):.0f}" height="12" fill="{colour}"'
            shapes.append(f"<rect {box}><title>{escape(own.text)}</title></rect>")
    shapes += [f'<text x="4" y="{y}">{escape(label[:52])}</text>' for label, y in rows.items()]
    shapes += [
        f'<text x="{LABEL_WIDTH + at * PIXELS_PER_SECOND}" y="12">| {at} s</text>' for at in range(0, int(end), 20)
    ]
    size = f'width="{LABEL_WIDTH + end * PIXELS_PER_SECOND + 40:.0f}" height="{(len(rows) + 2) * ROW_HEIGHT}"'
    style = "font: 11px sans-serif; background: white"
    return f'<svg xmlns="http://www.w3.org/2000/svg" {size} style="{style}">\n' + "\n".join(shapes) + "\n</svg>\n"
