"""All metrics that vastskyd has, by the hosts that serve them."""

from vastskyd.manager.derived import metrics as cluster_metrics
from vastskyd.manager.features.table import EXTENSIONS
from vastskyd.metrics import collector
from vastskyd.node import gateway_metrics, local_metrics, metrics_source

OF_FEATURES = [metric for each in EXTENSIONS for some in each.metrics.values() for metric in some]
BY_HOST = {
    "each host": (
        local_metrics.BUILD, local_metrics.CONNECTED, local_metrics.PROBLEMS, collector.SCRAPE,
    ),
    "heads": (
        local_metrics.LOCAL_STATE, *local_metrics.VOLUME_IO, local_metrics.LONGEST_PAUSE,
        *gateway_metrics.METRICS,
    ),
    "storage hosts": (
        local_metrics.DISK, local_metrics.DISK_SIZE, local_metrics.DISK_FREE,
        local_metrics.DISK_ZEROED, local_metrics.TEMPERATURE, local_metrics.WEAR,
        *local_metrics.DISK_IO,
    ),
    "the manager": (
        metrics_source.RECOVERY, *cluster_metrics.METRICS, *OF_FEATURES,
    ),
}  # fmt: skip
METRICS = {metric.name: metric for metrics in BY_HOST.values() for metric in metrics}
