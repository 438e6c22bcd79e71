"""The names that protocol types had in earlier releases."""

from vastskyd.model.record import Record

# Records by the names that they had in 0.2.0. These are no part of the protocol.
FORMER_NAMES = {
    "NodeDesiredState": "Document",
    "StorageDesiredState": "StorageDocument",
    "HeadDesiredState": "HeadDocument",
    "NodeReportedState": "Report",
    "StorageReportedState": "StorageReport",
    "HeadReportedState": "HeadReport",
    "DiskStatus": "DiskFact",
    "LegStatus": "LegFact",
    "ExtentStatus": "ExtentFact",
    "ScrubStatus": "ScrubFact",
    "SegmentStatus": "SegmentFact",
    "VolumeStatus": "VolumeFact",
    "CandidateStatus": "CandidateFact",
    "LegLocation": "LegHint",
    "RecoveryMetadata": "VolumeHints",
    "ManagerDiskInfo": "DiskWords",
    "CandidateMessage": "OfferWords",
    "ApplyDesiredState": "ApplyDocument",
    "ChangeRequest": "Act",
    "HostInventory": "Introduction",
    "DiskInventory": "DiskSighting",
    "ExportServerInventory": "ServerSighting",
    "ExportInventory": "ExportSighting",
    "SegmentInventory": "SegmentSighting",
    "StackInventory": "StackSighting",
}


def name_in(version: str, kind: type[Record]) -> str:
    return FORMER_NAMES.get(kind.__name__, kind.__name__) if version == "0.2.0" else kind.__name__
