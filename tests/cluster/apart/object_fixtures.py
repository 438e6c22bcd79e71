"""The resources and packages of guests that run an object store."""

DISK = "nvme0"
ADDRESS = "10.77.0.220"
JOB_S = 900
MEMORY_MIB = 640
PACKAGES = (
    "postgresql",
    *(f"python3-{name}" for name in ("aiohttp", "asyncpg", "awscrt", "msgpack", "uvloop")),
)
