"""How a test's cluster differs from the one that `cluster init` gives to users, and why."""

from dataclasses import astuple, dataclass


@dataclass(frozen=True, kw_only=True)
class Deviations:
    """Each field is the reason for a deviation, or None for the product's default."""

    one_manager: str | None = None
    no_tls: str | None = None

    def __post_init__(self) -> None:
        for reason in astuple(self):
            if reason is not None and " " not in str(reason).strip():
                raise ValueError(f"give the reason for a deviation in words, not {reason!r}")

    def options(self) -> list[str]:
        """Returns the options of `cluster init`."""
        reasons = {"--one-manager": self.one_manager, "--data-encryption none": self.no_tls}
        return [option for option, reason in reasons.items() if reason]


DEFAULTS = Deviations()
OTHER_TRANSPORTS = Deviations(no_tls="only NBD supports TLS")


def for_option(encryption: str) -> Deviations:
    return Deviations(no_tls="the user asked for it") if encryption == "none" else DEFAULTS


def for_benchmark(encryption: str = "none") -> Deviations:
    return Deviations(
        one_manager="etcd would take CPU time from the measured hosts",
        no_tls="emulated AES would dominate the result" if encryption == "none" else None,
    )
