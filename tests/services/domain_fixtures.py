"""Samba as the controller of the domain ad.test, in its own namespaces."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.requirements import require_program
from tests.services.namespace import Namespace, namespace
from tests.waiting import block_until

PASSWORD = "Test-pass-1"
KRB5_CONF = "[libdefaults]\ndefault_realm = AD.TEST\nrdns = false\n"
MODIFY = "0x1301bf"
_PACKAGES = "samba-ad-dc samba-ad-provision winbind libnss-winbind krb5-user"
_OWN = "-s /run/dc/etc/smb.conf"
_ADMIN = f"-U 'AD\\Administrator%{PASSWORD}'"


class Controller:
    """Has the users alice and bob; alice is in the group hr. Its namespace is also a client, and
    has the bridge `lan` for other hosts."""

    def __init__(self, host: Namespace, address: str, archive: Path) -> None:
        self.host, self.address = host, address
        host.sh(f"""
            for each in /run /var; do mount -t tmpfs -o mode=755 none $each; done
            mkdir -p /run/dc/etc /run/samba /run/etc /run/work /var/tmp /var/log/samba
            mkdir -p /var/cache/samba /var/lib/samba/private
            mount -t overlay -o lowerdir=/etc,upperdir=/run/etc,workdir=/run/work none /etc
            rm -f /etc/resolv.conf
            echo nameserver {address} >/etc/resolv.conf
            echo 127.0.0.1 localhost $(uname -n) >/etc/hosts
            echo '{KRB5_CONF}' >/etc/krb5.conf
            printf '[global]\\nrealm = AD.TEST\\nworkgroup = AD\\n' >/etc/samba/smb.conf
            ip link add lan address 02:00:00:00:00:02 up type bridge
            ip address add {address}/24 dev lan
            : >/run/dc/etc/smb.conf
        """)
        if archive.exists():
            host.sh(f"tar -xf {archive} -C /run")
        else:
            self._create_domain()
            host.sh(f"tar -cf {archive} -C /run dc")
        host.sh(f"setsid samba -D -M single {_OWN} >/dev/null 2>&1")
        block_until(lambda: host.sh("ss -Hltn sport 445"))

    def _create_domain(self) -> None:
        self.tool(
            "domain provision --targetdir=/run/dc --realm=AD.TEST --domain=AD --host-name=dc"
            f" --host-ip={self.address} --adminpass={PASSWORD} --option='dns forwarder='"
            " --option='server services=-dnsupdate,-kcc,-drepl,-ntp_signd,-nbt'"
        )
        for user in ("alice", "bob"):
            self.tool(f"user add {user} {PASSWORD}")
        self.tool("group add hr")
        self.tool("group addmembers hr alice")

    def _output(self, script: str) -> str:
        return self.host.run("sh", "-c", script, check=False).stdout

    def tool(self, words: str) -> str:
        return self.host.run("sh", "-c", f"samba-tool {words} {_OWN}", limit_s=300).stdout

    def sid(self, kind: str, name: str) -> str:
        return self.tool(f"{kind} show {name} --attributes=objectSid").split()[-1]

    def add_record(self, record: str, zone: str = "ad.test") -> None:
        self.host.sh(f"samba-tool dns add {self.address} {zone} {record} {_ADMIN}")

    def provision(self) -> bytes:
        """Returns a join file for the computer DOCS, which gets a new password."""
        script = (
            "rm -f /run/join; "
            "net offlinejoin provision domain=ad.test machine_name=DOCS dcname=dc.ad.test reuse"
            f" savefile=/run/join -U Administrator%{PASSWORD}"
        )
        # A controller that has just started cannot check logins yet.
        block_until(lambda: "failed to lookup DC info" not in self._output(script))
        return self.host.path("/run/join").read_bytes()

    def log_in(self, user: str) -> None:
        """Replaces the user's tickets."""
        self.host.sh(f"""
            export KRB5CCNAME=/run/{user}
            echo {PASSWORD} | kinit {user}
            kvno cifs/docs.ad.test
        """)

    def kerberos(self, user: str, commands: str) -> str:
        options = f"-N --use-kerberos=required --use-krb5-ccache=/run/{user}"
        client = f"KRB5CCNAME=/run/{user} smbclient -t 50 {options}"
        return self._output(f"{client} //docs.ad.test/docs -c '{commands}'")

    def ntlm(self, user: str, commands: str) -> str:
        options = f"--use-kerberos=off -U 'AD\\{user}%{PASSWORD}'"
        return self._output(f"smbclient -t 50 {options} //docs.ad.test/docs -c '{commands}'")

    def set_acl(self, path: str, entries: str) -> None:
        self.host.sh(
            f"smbcacls {_ADMIN} //docs.ad.test/docs '{path}' --sddl -S 'O:BAG:BAD:P{entries}'"
        )


@contextmanager
def controller(address: str, archive: Path) -> Iterator[Controller]:
    """Creating the domain takes a while, so `archive` keeps it for the next controller."""
    for program in ("samba", "winbindd", "kinit", "smbclient"):
        require_program(program, _PACKAGES)
    with namespace() as host:
        yield Controller(host, address, archive)
