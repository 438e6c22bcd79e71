"""Prints the details of a disk."""

from vastskyd.cli.output.text import format_time, paint, print_properties
from vastskyd.model.api import views
from vastskyd.model.times import format_duration
from vastskyd.model.units import format_size


def short_name(view: views.DiskView) -> str:
    """Returns the disk's device name, or its id if the disk is absent."""
    return view.device or view.id or view.path


def show_disk(view: views.DiskView) -> None:
    free = format_size(view.size_bytes)
    if view.id:
        free += f", {format_size(view.free_bytes)} free"
    flush = f"{view.flush_us / 1000:.2f} ms{' (slow)' * view.slow_flush}"
    print_properties(
        ("Disk", f"{view.node}:{view.path} ({view.id or 'not enrolled'})"),
        ("Device", view.device if view.device != view.path else ""),
        ("Serial", view.serial),
        ("Class", view.disk_class),
        ("Size", free),
        ("Zeroed", _zeroed(view)),
        ("Sectors", f"{view.sector_bytes} bytes" if view.sector_bytes else ""),
        ("Flush", flush if view.flush_us else ""),
        ("State", paint(view.state)),
        ("Volumes", ", ".join(view.volumes)),
        ("Message", view.message),
        *(_health(view.smart) if view.id else ()),
    )


def _zeroed(view: views.DiskView) -> str:
    off = "; background zeroing is off" * (view.zeroing == "off")
    return f"{format_size(view.zeroed_bytes)} of the free space{off}" if view.zeroing else ""


def _health(smart: views.SmartView | None) -> tuple[tuple[str, str], ...]:
    if smart is None:
        return (("Health", "not read yet"),)
    why = f": {smart.reason}" if smart.reason else ""
    return (
        ("Model", smart.model),
        ("Health", f"{paint(smart.health)}{why}"),
        ("Warnings", "; ".join(smart.warnings)),
        ("Reallocated", _number(smart.reallocated, "sectors")),
        ("Pending", _number(smart.pending, "sectors")),
        ("Media errors", _number(smart.media_errors)),
        ("Wear", _number(smart.wear_percent, "%")),
        ("Spare", _number(smart.spare_percent, "%")),
        ("Temperature", _number(smart.temperature_c, "°C")),
        ("Powered on", _age(smart.power_on_h)),
        ("Last change", format_time(smart.read_s)),
    )


def _number(value: int | None, unit: str = "") -> str:
    return "" if value is None else f"{value} {unit}".rstrip()


def _age(hours: int | None) -> str:
    return "" if hours is None else f"{hours} h ({format_duration(hours * 3600)})"
