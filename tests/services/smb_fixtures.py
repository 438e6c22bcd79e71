"""Sample SMB shares and invalid settings."""

from typing import Any

from vastskyd.model.cluster.serving import Mount, Serving, Share, ShareUser
from vastskyd.model.ids import VolumeId
from vastskyd.ports.volume_target import ServedVolume

ID = VolumeId("ffffffff0000000189abcdef")
ADDRESS = "192.0.2.10"
INJECTIONS = ["a\n[b]", "a]", "a b", "a,b", "%U", "@a", "+a", "a:0", "a\\", "a\n", "../a", "", "а"]  # noqa: RUF001


def shared(*users: ShareUser, name: str = "docs", **settings: Any) -> ServedVolume:
    share = Share(smb=True, users=users, **settings)
    serving = Serving((), "", "", address=f"{ADDRESS}/24", mount=Mount(), share=share)
    return ServedVolume(ID, "/dev/null", serving, name=name)
