"""Debian's unchanged services at their usual paths, and a client that records what they
acknowledge. Each service stores numbered notes."""

from collections.abc import Iterator
from contextlib import contextmanager

from tests.cluster.apart.recipe_fixtures import BOTH, CLIENT, FIRST, LIMIT_S, SECOND
from tools.cluster.cluster import Cluster, eventually
from tools.lab.guest import Guest
from tools.lab.kernels import STABLE

IP = "10.77.0.110"
VOLUME = "app"
CREATE = f"volume create {VOLUME} 192M --standby {FIRST} --standby {SECOND} --attach {FIRST}"
_ACKNOWLEDGED = "/run/acknowledged"
# A number is never used twice, because an unacknowledged note may have been stored.
_LOAD = f"""\
rm -f /run/stop
until [ -e /run/stop ]; do
    number=$(date +%s%3N)
    ! eval "$1" >/dev/null 2>&1 || echo $number >>{_ACKNOWLEDGED}
    sleep 1
done
"""


class Service:
    """`store` is a command that stores the note `$number`, and `read` prints all notes."""

    name: str
    package: str
    units: tuple[str, ...]
    path: str
    store: str
    read: str
    kernel = ""

    def set_up(self, cluster: Cluster) -> None:
        raise NotImplementedError

    def prepare_head(self, head: Guest) -> None:
        """The first two steps of the guide's set-up."""
        head.run(["systemctl", "disable", "--now", *self.units], LIMIT_S)
        settings = f'[serve]\nunits = {list(self.units)}\nmount_points = ["{self.path}"]\n'
        head.put("/etc/vastsky/vastskyd.toml.d/serve.toml", settings.encode())
        head.run("systemctl reload vastskyd", LIMIT_S)

    def mount(self, cluster: Cluster, options: str) -> None:
        cluster.ctl(f"volume serve {VOLUME} --mount --mount-point {self.path} {options}", LIMIT_S)

    def start(self, cluster: Cluster) -> None:
        units = " ".join(f"--unit {each}" for each in self.units)
        options = f"{units} --address {IP}/24 --host-network"
        print(cluster.ctl(f"volume serve {VOLUME} --mount {options}", LIMIT_S).stdout)


class MariaDB(Service):
    """Its file system comes from another server. Its account has other ids on each head."""

    name, package, units, path = "mariadb", "mariadb-server", ("mariadb.service",), "/var/lib/mysql"
    _SQL = f"timeout 30 mariadb --skip-ssl --connect-timeout 3 -h {IP} -u app -pchange-me app -Ne"
    store = f'{_SQL} "INSERT INTO notes VALUES ($number)"'
    read = f"{_SQL} 'SELECT * FROM notes'"
    _OLD_SERVER = f"""\
        set -e
        mariadb -e "CREATE DATABASE app; CREATE TABLE app.notes (number BIGINT PRIMARY KEY);
            INSERT INTO app.notes VALUES (1), (2), (3);
            GRANT ALL ON app.* TO app IDENTIFIED BY 'change-me'"
        systemctl stop mariadb
        mkfs.ext4 -q -E root_owner=$(id -u mysql):$(id -g mysql) -d {path} /root/old.img 192M
        rm -r {path}/app
    """
    _SETTINGS = b"""[mariadbd]
        bind-address = *
        skip-name-resolve
        ignore-db-dirs = lost+found
        ignore-db-dirs = .vastsky
    """
    _OTHER_IDS = f"""\
        set -e
        groupmod --gid 1901 mysql && usermod --uid 1902 mysql
        chown -R mysql: {path} /run/mysqld
    """

    def set_up(self, cluster: Cluster) -> None:
        cluster[FIRST].run(self._OLD_SERVER, LIMIT_S)
        cluster[CLIENT].run(f"seq 3 >{_ACKNOWLEDGED}")
        cluster.lab.each(self.prepare_head, BOTH)
        cluster[SECOND].run(self._OTHER_IDS, LIMIT_S)
        for name in BOTH:
            cluster[name].put("/etc/mysql/mariadb.conf.d/90-site.cnf", self._SETTINGS)
        cluster.ctl(CREATE, LIMIT_S)
        cluster[FIRST].run(f"vastskyctl volume import {VOLUME} /root/old.img --format raw", LIMIT_S)
        self.mount(cluster, "--mount-options noatime --owner mysql")
        self.start(cluster)


class WebServer(Service):
    """nginx serves the files of the account `site`, and PHP writes as `notes`. The heads have
    created these accounts in a different order."""

    name, package, path = "web", "nginx", "/var/www"
    units = ("php8.4-fpm.service", "nginx.service")
    store = f'timeout 30 busybox wget -qO- "http://{IP}/notes.php?$number"'
    read = f"timeout 30 busybox wget -qO- http://{IP}/notes.php"
    _SCRIPT = b"""<?php
        chdir("/var/www/notes") or exit(http_response_code(500));
        if ($number = $_SERVER["QUERY_STRING"]) {
            $file = fopen($number, "w");
            $file && fwrite($file, "$number\\n") && fsync($file) && fsync(fopen(".", "r"))
                or exit(http_response_code(500));
        }
        foreach (glob("*") as $name) readfile($name);
    """
    _SITE = b"""server {
        listen 80;
        root /var/www/html;
        include fastcgi.conf;
        location / { fastcgi_pass unix:/run/php/php8.4-fpm.sock; }
    }"""

    def set_up(self, cluster: Cluster) -> None:
        cluster.lab.each(self.prepare_head, BOTH)
        for name, accounts in ((FIRST, "site notes"), (SECOND, "notes site")):
            cluster[name].run(f"for each in {accounts}; do useradd $each || exit; done", LIMIT_S)
            cluster[name].put("/etc/nginx/sites-available/default", self._SITE)
            pool = b"[www]\nuser = notes\ngroup = notes\n"
            cluster[name].put("/etc/php/8.4/fpm/pool.d/www_account.conf", pool)
        cluster.ctl(CREATE, LIMIT_S)
        self.mount(cluster, "--mkfs --owner site")
        cluster[FIRST].put("/var/www/html/notes.php", self._SCRIPT)
        own = "chown -R site: html && install -d -m 700 -o notes -g notes notes && sync -f ."
        cluster[FIRST].run(f"cd /var/www && {own}", LIMIT_S)
        self.start(cluster)


class Docker(Service):
    """Its image, container and named volume are all on the volume. The heads run on QEMU, because
    the lab's User Mode Linux has no overlays, no bridge and no NAT."""

    name, package, units, path = "docker", "docker.io", ("docker.service",), "/var/lib/docker"
    kernel = STABLE
    store = f'timeout 30 busybox wget -qO- "http://{IP}:8080/cgi-bin/notes?$number"'
    read = f"timeout 60 busybox wget -qO- http://{IP}:8080/cgi-bin/notes"
    _SCRIPT = b"""#!/bin/busybox sh
        note=/data/$QUERY_STRING
        if [ -z "$QUERY_STRING" ]; then
            printf 'Content-Type: text/plain\\r\\n\\r\\n' && exec /bin/busybox cat /data/*
        elif echo "$QUERY_STRING" >"$note" && /bin/busybox sync "$note" /data; then
            printf 'Content-Type: text/plain\\r\\n\\r\\n'
        else
            printf 'Status: 500\\r\\n\\r\\n'
        fi
    """
    _RUN = f"""\
        set -e
        install -D /usr/bin/busybox /root/image/bin/busybox
        tar -C /root/image -c . | docker import - notes
        docker run --detach --restart always --stop-signal KILL --volume notes:/data \\
            --publish {IP}:8080:80 notes /bin/busybox httpd -f
        sync --file-system {path}
    """

    def set_up(self, cluster: Cluster) -> None:
        cluster.lab.each(self.prepare_head, BOTH)
        cluster.ctl(CREATE, LIMIT_S)
        self.mount(cluster, "--mkfs")
        self.start(cluster)
        cluster[FIRST].put("/root/image/cgi-bin/notes", self._SCRIPT, 0o755)
        cluster[FIRST].run(self._RUN, LIMIT_S)


SERVICES = (MariaDB(), WebServer(), Docker())


def acknowledged(cluster: Cluster) -> list[str]:
    return cluster[CLIENT].run(f"touch {_ACKNOWLEDGED}; cat {_ACKNOWLEDGED}").stdout.split()


def keeps_storing(cluster: Cluster) -> None:
    before = len(acknowledged(cluster))
    eventually("notes are stored", lambda: len(acknowledged(cluster)) >= before + 3, LIMIT_S / 2)


@contextmanager
def under_load(cluster: Cluster, service: Service) -> Iterator[None]:
    """Stores notes all the time, and then expects every note that was ever acknowledged."""
    client = cluster[CLIENT]
    load = client.begin(["bash", "-c", _LOAD, "load", service.store], 4 * LIMIT_S)
    try:
        keeps_storing(cluster)
        yield
        keeps_storing(cluster)
    finally:
        client.run("touch /run/stop")
        load.result(LIMIT_S)
    stored = client.run(service.read, LIMIT_S).stdout.split()
    assert set(acknowledged(cluster)) - set(stored) == set()
