"""Lists the requests that can give a volume a floating address."""

from typing import Final

from vastskyd.model.api import requests

WITH_ADDRESS: Final = (
    requests.ServeVolume, requests.ServeMount, requests.NewShare, requests.SetShare,
    requests.NewStore, requests.SetStore,
)  # fmt: skip
