"""Three virtual hosts, a replicated volume, a power cut and the rebuild. Every step is verified."""

import argparse
import signal
import sys
from pathlib import Path

from tools.cluster.checks import CheckError
from tools.cluster.deviations import for_option
from tools.demo.machine import is_busy
from tools.demo.scenario import DEVICE, FOLDER, Options, Scenario
from tools.lab import server
from tools.lab.host import LabError, say
from tools.lab.installed import ensure_installed
from tools.lab.lab import Lab
from tools.lab.template import ensure_template

LOGS = Path("build/demo")


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="./run demo", description=__doc__)
    add = parser.add_argument
    add("--deb", type=Path, nargs="+", default=[], help=argparse.SUPPRESS)
    add("--hold", action="store_true", help=argparse.SUPPRESS)  # the background process of --keep
    add("--keep", action="store_true", help="leave the cluster running; ./run lab down stops it")
    add(
        "--encryption",
        choices=["tls", "none"],
        default="tls",
        help="data encryption of nbd (default: tls)",
    )
    add(
        "--transport",
        choices=["nbd", "iscsi", "nvme"],
        default="nbd",
        help="data transport (default: nbd)",
    )
    add(
        "--timeouts",
        choices=["default", "long"],
        help="the hosts' timeouts (default: long if this machine is busy)",
    )
    add("--disk-mib", type=int, default=Options.disk_mib, help="size of each host's disk")
    add("--volume-mib", type=int, default=Options.volume_mib, help="size of the volume")
    return parser.parse_args()


def run(arguments: argparse.Namespace) -> None:
    options = Options(
        arguments.deb,
        for_option(arguments.encryption),
        arguments.transport,
        arguments.disk_mib,
        arguments.volume_mib,
        slow_hosts=arguments.timeouts == "long" if arguments.timeouts else is_busy(),
    )
    with Lab(server.default_name() if arguments.hold else "") as lab:
        scenario = Scenario(lab, options)
        with scenario.narrator.reporting():
            scenario.narrator.awaited = "the guest image"
            ensure_installed(ensure_template(), options.debs)
            try:
                scenario.run()
            except Exception:
                scenario.explain_failure(LOGS)
                lab.down()  # or it would collect the logs again
                raise
        scenario.narrator.summary()
        if arguments.hold:
            keep_running(scenario)


def keep_running(scenario: Scenario) -> None:
    scenario.cluster[scenario.head].run(f"mount {DEVICE} {FOLDER}")
    scenario.narrator.heading("The cluster is still running")
    scenario.narrator.lines(
        f"./run lab ssh {scenario.head}        a root shell; the volume is mounted at {FOLDER}\n"
        f"./run lab poweron {scenario.victim}    boot the host that lost power\n"
        f"./run lab run {scenario.head} vastskyctl events\n"
        "./run lab down             stop all hosts and delete their disks"
    )
    server.Server(scenario.cluster.lab).serve()


def main() -> int:
    arguments = parse_arguments()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        if arguments.keep and not arguments.hold:
            server.detach(server.default_name(), ["tools.demo", *sys.argv[1:], "--hold"])
        else:
            run(arguments)
    except (CheckError, LabError) as error:
        say(str(error))
        return 1
    except KeyboardInterrupt:
        return 130
    return 0


if __name__ == "__main__":
    sys.exit(main())
