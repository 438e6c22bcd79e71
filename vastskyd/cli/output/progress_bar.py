"""Shows a job's progress bar. Imported lazily, because rich is slow to load."""

from rich.console import Console
from rich.progress import BarColumn, DownloadColumn, Progress, Task, TextColumn, TimeRemainingColumn
from rich.text import Text

from vastskyd.cli.output.text import cell
from vastskyd.model.cluster.jobs import Job


class _Bytes(DownloadColumn):
    """Shows nothing for a job that is not counted in bytes."""

    def render(self, task: Task) -> Text:
        return Text() if task.total is None else super().render(task)


class _TimeLeft(TimeRemainingColumn):
    """Shows nothing for a job that is not counted in bytes."""

    def render(self, task: Task) -> Text:
        return Text() if task.total is None else super().render(task)


class JobBar:
    """A progress bar on standard error, cleared when the job ends."""

    def __init__(self) -> None:
        self._progress = Progress(
            TextColumn("{task.description}", markup=False),
            BarColumn(),
            _Bytes(binary_units=True),
            _TimeLeft(),
            TextColumn("{task.fields[message]}", markup=False),
            console=Console(stderr=True),
            transient=True,
        )
        self._task = self._progress.add_task("", total=None, message="")

    def __enter__(self) -> "JobBar":
        self._progress.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._progress.stop()

    def show(self, job: Job) -> None:
        self._progress.update(
            self._task,
            description=cell(f"{job.kind} {job.about}"),
            completed=job.done_bytes,
            total=job.total_bytes or None,
            message=cell(job.message),
        )

    def count(self, text: str, done_bytes: int, total_bytes: int) -> None:
        self._progress.update(
            self._task, description=cell(text), completed=done_bytes, total=total_bytes or None
        )
