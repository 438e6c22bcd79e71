"""Clients may cache a constant property forever, so no operation may change one."""

from tests.sim.cluster import TOGETHER, SimCluster
from tests.sim.fixtures.recovery import lose, recover
from tests.sim.shapes import simulate
from vastskyd.dbus.interfaces import INTERFACES, JOB, OF_KIND
from vastskyd.dbus.object_paths import ROOT, Kind, ObjectRef, ref_of
from vastskyd.model.api import requests
from vastskyd.model.cluster.jobs import Job, JobKind, JobState
from vastskyd.model.cluster.records import Layout
from vastskyd.model.ids import NodeId
from vastskyd.model.units import MIB

# Only identities are constant, and what a job records when it starts.
CONSTANT = {
    "Manager": {"Version"},
    "Node": {"Id"},
    "Disk": set(),  # at its NODE:PATH, a disk gets an id when it is enrolled
    "Volume": {"Id"},
    "Attachment": {"Volume"},
    "Job": {"Id", "Operation", "About", "Objects", "StartedBy", "Started"},
}
OPERATIONS = (
    requests.AttachVolume(volume="v", head=NodeId("n2")),
    requests.GrowVolume(volume="v", size_bytes=24 * MIB),
    requests.CreateSnapshot(volume="v", name="a"),
    requests.SetLayout(volume="v", layout=Layout.MIRROR),
    requests.RenameVolume(volume="v", name="w"),
    requests.MaintainNode(node=NodeId("n3")),
    requests.ResumeNode(node=NodeId("n3")),
)


def test_constant_properties_are_the_reviewed_ones() -> None:
    marked = {each.short: {p.name for p in each.properties if not p.changes} for each in INTERFACES}
    assert marked == CONSTANT


def test_no_operation_changes_a_constant_property() -> None:
    seen: dict[tuple[str, str], set[str]] = {}

    async def sample(cluster: SimCluster) -> None:
        for record in (
            *(await cluster.ask(requests.ListNodes())).nodes,
            *(await cluster.ask(requests.ListDisks())).disks,
            *(await cluster.ask(requests.ListVolumes())).volumes,
            *(await cluster.ask(requests.ListJobs())).jobs,
            *cluster.members["n2"].local_volumes(),
        ):
            ref = ref_of(record)
            values = OF_KIND[ref.kind].values(record)
            for each in OF_KIND[ref.kind].properties:
                if not each.changes:
                    seen.setdefault((ref.path, each.name), set()).add(repr(values[each.name].value))

    async def body(cluster: SimCluster) -> None:
        await cluster.create(size_bytes=16 * MIB)
        for request in OPERATIONS:
            answer = await cluster.ask(request)
            await sample(cluster)
            if isinstance(answer, requests.JobStarted):
                await cluster.job(answer.job)
        await cluster.until(
            "renamed", 20, lambda: cluster.members["n2"].local_volumes()[0].name == "w"
        )
        await sample(cluster)
        await lose(cluster)
        await recover(cluster)
        await sample(cluster)

    simulate(body, lambda: SimCluster(1, TOGETHER))
    assert {ObjectRef.parse(path).kind for path, _ in seen} == set(Kind) - {Kind.DISK}
    assert {key: values for key, values in seen.items() if len(values) > 1} == {}


def test_change_of_managers_refers_to_the_root_object() -> None:
    job = Job(id="1", kind=JobKind.MANAGE, subject="c", about="m", state=JobState.DONE, started_s=0)
    assert JOB.values(job)["Objects"].value == [ROOT]
