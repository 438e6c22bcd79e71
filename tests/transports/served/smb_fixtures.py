"""Sample SMB shares and invalid settings."""

from vastskyd.model.cluster.serving import Mount, NfsNetwork, Serving, Share, ShareUser
from vastskyd.model.ids import VolumeId
from vastskyd.ports.volume_target import ServedVolume

ID = VolumeId("ffffffff0000000189abcdef")
ADDRESS = "192.0.2.10"
INJECTIONS = ["a\n[b]", "a]", "a b", "a,b", "%U", "@a", "+a", "a:0", "a\\", "a\n", "../a", "", "а"]  # noqa: RUF001


def shared(*users: ShareUser, name: str = "docs", nfs: tuple[NfsNetwork, ...] = ()) -> ServedVolume:
    share = Share(nfs=nfs, smb=True, users=users)
    serving = Serving((), "", "", address=f"{ADDRESS}/24", mount=Mount(), share=share)
    return ServedVolume(ID, "/dev/null", serving, name=name)
