"""Follows the guide with Helm and a real Kubernetes API server. No pod runs."""

import json
from collections.abc import Iterator
from typing import Any

import pytest

from tests.drivers.csi_client import FILES, new_volume
from tests.drivers.csi_fixtures import running_driver
from tests.drivers.orchestrator_fixtures import Sandbox, command, example, sandbox
from tests.requirements import require_program
from vastskyd.drivers.csi.__main__ import SOCKET

pytestmark = pytest.mark.long

CREDENTIALS = """
openssl genrsa -out key
echo secret,admin,1,system:masters >tokens
kubectl config set-cluster test --server=https://127.0.0.1:6443 --insecure-skip-tls-verify
kubectl config set-credentials admin --token=secret
kubectl config set-context test --cluster=test --user=admin
kubectl config use-context test
"""
API_SERVER = (
    "kube-apiserver --etcd-servers=http://127.0.0.1:2379 --cert-dir=. --token-auth-file=tokens"
    " --advertise-address=192.0.2.1 --endpoint-reconciler-type=none --authorization-mode=RBAC"
    " --service-account-key-file=key --service-account-signing-key-file=key"
    " --service-account-issuer=https://localhost"
)
SNAPSHOT_CRD = """
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: PLURAL.snapshot.storage.k8s.io
  annotations: {api-approved.kubernetes.io: unapproved}
spec:
  group: snapshot.storage.k8s.io
  scope: SCOPE
  names: {kind: KIND, plural: PLURAL}
  versions:
    - name: v1
      served: true
      storage: true
      schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
"""
APPLY = "kubectl apply -f -"


@pytest.fixture
def cluster() -> Iterator[Sandbox]:
    require_program("etcd", "etcd-server")
    require_program("openssl", "openssl")
    with sandbox() as box:
        box.start("etcd")
        box.run(CREDENTIALS)
        box.start(API_SERVER)
        box.wait("kubectl get --raw /readyz")
        yield box


def get(cluster: Sandbox, what: str) -> Any:
    return json.loads(cluster.run(f"kubectl get {what} -o json"))


def containers(cluster: Sandbox, owner: str = "deployment/vastsky-controller") -> dict[str, Any]:
    pod = get(cluster, f"-n kube-system {owner}")["spec"]["template"]["spec"]
    return {each["name"]: each for each in pod["containers"]}


def controller_may(cluster: Sandbox, action: str) -> bool:
    account = "system:serviceaccount:kube-system:vastsky-controller"
    answer = cluster.run(f"kubectl auth can-i --as={account} {action} || true")
    return {"yes\n": True, "no\n": False}[answer]


def test_driver_accepts_the_class_of_the_example(cluster: Sandbox) -> None:
    values = "storageClass: {parameters: {thin: true, write-bandwidth: 100000000},"
    values += " mountOptions: [discard]}"
    cluster.run(f"{command('helm install')} {command('--set storageClass')} -f -", values)
    cluster.run(command("kubectl create secret"))
    cluster.run(APPLY, example("kind: Deployment"))
    found = get(cluster, f"storageclass {get(cluster, 'pvc data')['spec']['storageClassName']}")
    assert found["parameters"] == {"copies": "2", "thin": "true", "write-bandwidth": "100000000"}
    assert found["mountOptions"] == ["discard"]
    cluster.run("kubectl create namespace shop")
    cluster.run(APPLY, example("volumeHandle"))
    restored = get(cluster, f"pv {get(cluster, '-n shop pvc data')['spec']['volumeName']}")
    assert restored["spec"]["csi"]["driver"] == found["provisioner"]
    with running_driver() as driver:
        assert found["provisioner"] == driver("GetPluginInfo").name
        driver("CreateVolume", **new_volume("data", parameters=found["parameters"]))
    assert not get(cluster, f"csidriver {found['provisioner']}")["spec"]["attachRequired"]
    for each in (containers(cluster) | containers(cluster, "daemonset/vastsky-node")).values():
        assert f"--csi-address={SOCKET}" in each["args"]
    assert controller_may(cluster, "create persistentvolumes")
    assert controller_may(cluster, "update leases -n kube-system")
    assert not controller_may(cluster, "get secrets -n kube-system")
    cluster.run(command("helm uninstall"))
    assert not controller_may(cluster, "create persistentvolumes")


def test_driver_accepts_the_class_for_shares(cluster: Sandbox) -> None:
    cluster.run(command("helm install"))
    assert len(get(cluster, "storageclasses")["items"]) == 1
    upgrade = f"{command('helm upgrade')} -f -"
    assert "shareClass.clients" in cluster.run(upgrade, "shareClass: {addresses: a}", status=1)
    cluster.run(upgrade, example("shareClass:"))
    cluster.run(APPLY, example("storageClassName: vastsky-shared"))
    name = get(cluster, "pvc uploads")["spec"]["storageClassName"]
    parameters = get(cluster, f"storageclass {name}")["parameters"]
    capability = FILES | {"mount": {"fs_type": parameters["csi.storage.k8s.io/fstype"]}}
    with running_driver() as driver:
        driver("CreateVolume", **new_volume("uploads", capability, parameters=parameters))


def test_upgrade_adds_the_snapshotter_once_its_crds_exist(cluster: Sandbox) -> None:
    cluster.run(command("helm install"))
    assert set(containers(cluster)) == {"provisioner", "resizer"}
    for kind, plural, scope in (
        ("VolumeSnapshot", "volumesnapshots", "Namespaced"),
        ("VolumeSnapshotClass", "volumesnapshotclasses", "Cluster"),
    ):
        crd = SNAPSHOT_CRD.replace("KIND", kind).replace("PLURAL", plural).replace("SCOPE", scope)
        cluster.run(APPLY, crd)
        cluster.wait(f"kubectl get {plural}")
    cluster.run(command("helm upgrade"))
    assert "snapshotter" in containers(cluster)
    cluster.run(APPLY, example("kind: VolumeSnapshot"))
    name = get(cluster, "volumesnapshot monday")["spec"]["volumeSnapshotClassName"]
    assert get(cluster, f"volumesnapshotclass {name}")["driver"] == "csi.vastsky.org"


def test_scheduler_uses_capacities_only_if_they_are_published(cluster: Sandbox) -> None:
    def tracking() -> set[bool]:
        provisioner = containers(cluster)["provisioner"]
        return {
            get(cluster, "csidriver csi.vastsky.org")["spec"]["storageCapacity"],
            "--enable-capacity" in provisioner["args"],
            {each["name"] for each in provisioner.get("env", ())} == {"NAMESPACE", "POD_NAME"},
            controller_may(cluster, "create csistoragecapacities -n kube-system"),
            controller_may(cluster, "get replicasets -n kube-system"),
        }

    # The upgrade would fail if it did not keep the class's parameters.
    cluster.run(f"{command('helm install')} {command('--set storageClass')}")
    assert tracking() == {False}
    cluster.run(f"{command('helm upgrade')} {command('--set storageCapacity')}")
    assert tracking() == {True}


def test_a_class_can_be_removed_with_null() -> None:
    render = command("helm install").replace("install", "template --kube-version=1.34.0", 1)
    with sandbox() as box:
        found = box.run(f"{render} --set storageClass=null,shareClass=null")
    assert "kind: CSIDriver" in found
    assert "kind: StorageClass" not in found
