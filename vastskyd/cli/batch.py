"""Runs an operation on several names, and reports the failures."""

from collections.abc import Callable, Iterable

from vastskyd.cli.exit_codes import print_error
from vastskyd.cli.outcome import outcome
from vastskyd.model.cluster.volume_settings import is_protection_error
from vastskyd.model.errors import (
    DeniedError,
    ExistsError,
    InvalidError,
    NotFoundError,
    VastskyError,
    from_code,
)

_MISTAKES = (InvalidError, NotFoundError, ExistsError, DeniedError)


class Batch:
    """Collects the errors of a multi-name command. With a single name, errors are raised
    directly."""

    def __init__(self, names: tuple[str, ...]) -> None:
        self._names = names
        self._failed: dict[str, VastskyError] = {}
        self._not_tried: tuple[str, ...] = ()

    @property
    def is_single(self) -> bool:
        return len(self._names) == 1

    def validate(self, check: Callable[[str], None]) -> list[VastskyError]:
        """Raises a summary error if `check` finds a mistaken name or a protected volume. Returns
        the other refusals, which stop only their own name: one volume's outage must not prevent
        all backups."""
        refused: dict[str, VastskyError] = {}
        for name in self._names:
            try:
                check(name)
            except VastskyError as error:
                if self._skip(name, error):
                    continue
                refused[name] = error
                if isinstance(error, DeniedError):
                    break
        errors = list(refused.values())
        if not any(isinstance(each, _MISTAKES) or is_protection_error(each) for each in errors):
            return errors
        for name, each in refused.items():
            self._report(name, each)
        message = f"{len(refused)} of {len(self._names)} refused: {', '.join(refused)}"
        raise from_code(errors[0].code, message, "nothing was changed; see the errors above")

    def each[T](self, names: Iterable[str], act: Callable[[str], T]) -> dict[str, T]:
        """Calls `act` for each name and returns the successful results. Stops when permission is
        denied, because polkit would prompt for the password again for each name."""
        done: dict[str, T] = {}
        names = tuple(name for name in names if name not in outcome().skipped)
        for number, name in enumerate(names, start=1):
            try:
                done[name] = act(name)
            except VastskyError as error:
                if not self._skip(name, error):
                    self._report(name, error)
                if isinstance(error, DeniedError):
                    self._not_tried = names[number:]
                    break
        return done

    def end(self, others: str) -> None:
        """If any name failed, raises a summary error with the first failure's code. `others`
        describes the outcome for the remaining names."""
        if not self._failed:
            return
        message = f"{len(self._failed)} of {len(self._names)} failed: {', '.join(self._failed)}"
        if self._not_tried:
            message += f"; not tried: {', '.join(self._not_tried)}"
        left = len(self._names) - len(self._failed) - len(self._not_tried)
        hint = f"see the errors above; {others}" if left else "see the errors above"
        raise from_code(next(iter(self._failed.values())).code, message, hint)

    def _skip(self, name: str, error: VastskyError) -> bool:
        """Returns whether the error is excused. Raises it if no other name is left."""
        if error in outcome().excused:
            outcome().skipped.add(name)
        if self.is_single or outcome().skipped.issuperset(self._names):
            raise error
        return name in outcome().skipped

    def _report(self, name: str, error: VastskyError) -> None:
        message = error.message if name in error.message else f"{name}: {error.message}"
        print_error(type(error)(message, hint=error.hint))
        self._failed[name] = error
