"""Holds the handwritten passages of org.vastsky.Vastsky1(5), in Markdown."""

from vastskyd.dbus.authorization import POLKIT_TIMEOUT_S, PROMPT_TIMEOUT_S
from vastskyd.dbus.call_limits import (
    LENGTH_MAX_BYTES,
    MAX_CALLS,
    MAX_CALLS_EACH,
    MAX_CALLS_USER,
    MAX_CALLS_USERS,
)

DESCRIPTION = """\
**vastskyd**(8) owns the name *org.vastsky.Vastsky1* on the system bus of every host. It forwards
calls to the cluster's manager, so the answers are the same on all hosts. **vastskyctl**(1) uses
only this interface.

If vastskyd is enabled but not running, the first call activates it.
"""

ROOT_OBJECT = (
    "Lists, the creation of volumes and clusters, and the state of this host. Interfaces"
    " **org.vastsky.Vastsky1.Manager** and **org.freedesktop.DBus.ObjectManager**."
)

OBJECTS = """\
**Local objects** are this host's disks and attachments, the jobs that were started through this
host, and the jobs that rebuild or scrub a volume attached here. GetManagedObjects of the root lists
them. InterfacesAdded, InterfacesRemoved and PropertiesChanged report their changes, at most twice a
second, and also before a job's end is reported. They are available while the manager is
unreachable. A job is kept for ten minutes after it ends, and a host exports at most 200 jobs.
At that limit, a job that a client starts displaces one that has ended, or else a scrub or rebuild,
which is exported again when a slot is free.

**All other objects**, for example nodes and volumes, can be accessed by path, but are not listed
and emit no signals. Each access queries the manager. Their introspection has EmitsChangedSignal
*false*.

A path contains the object's id or name: a volume's name, or a disk's NODE:PATH, which is the only
name of a disk that is not enrolled. Characters other than ASCII letters and digits are encoded as
an underscore and two hexadecimal digits for each byte: disk *store1:/dev/sdb* is
*/disks/store1\\_3a\\_2fdev\\_2fsdb*. Signals always come from the path with the id.
"""

COMMON_OPTIONS = """\
The last argument of every method is a dictionary of options. All methods accept
*auth.no\\_user\\_interaction*; each method lists which of the other common options it accepts.
"""

VALUES = """\
A record is *a{sv}*. Its members, described below, have the same names as in the output of
**vastskyctl \\-\\-json**, except that points in time have no suffix *\\_s*. In lists and in answers
with one object, the member *object* is the object path.

Points in time are *t*, in microseconds since 1970, and 0 if there is none. Durations (*\\_s*) are
*d*, in seconds. Sizes (*\\_bytes*) are *t*, other integers *x*, strings and identifiers *s*. Other
unknown values are missing in a record, and empty or 0 in a property. Ignore unknown members:
releases may add some. An option that takes an integer accepts every integer type.

A list returns one page of records and a token for the next page, which is passed in the option
*after*. Records that are added or removed between two pages may be missing; all others are returned
exactly once. A page of large records may be shorter than *limit*; only an empty token marks the
end.
"""

JOBS = """\
Methods that start a longer operation return the path of its Job at once. The signal **Completed**
reports the result. **Wait** returns the job's record when the job has ended, when it differs from
the option *seen*, or after *wait\\_s* seconds. Use one of these instead of polling.

Subscribe to **Completed** before the call, and read *State* after it: a call that is repeated with
its *idempotency\\_key* may return a job that has ended, without another signal.

**Cancel** ends a job with the error *Cancelled*. **vastskyctl**(1) describes the effects under
**job cancel**.

Problems that only the affected host can detect make the job fail, not the call. For example, a
detach fails with *Busy* while the volume is in use, and an enrolment with *Conflict* or *Device*.
The property *Error* has the error's name, and *Message* the details.
"""

ERRORS = f"""\
An error has one string. Its first line is the message; the text after the first newline, if any, is
a hint at the next step.

Each method lists its own errors above. In addition, all methods may return *Invalid*,
*Unreachable* (the manager cannot be reached), *Conflict* (this host is not in a cluster, or the
manager has lost its database) and *Failed*. Methods that make changes may also return *Denied*,
*DeniedCanObtain* and *DeniedDismissed* (see AUTHORIZATION), *Conflict* for a reused
*idempotency\\_key*, and *Device* or *NoSpace* if the manager cannot store the change. A path below
*/volumes*, */nodes*, */disks* or */jobs* that the manager does not know is *NotFound*. Only a call
that has the option *force\\_address* may return *AddressInUse*.

Calls that do not match the interface return the errors of *org.freedesktop.DBus.Error*:
*UnknownObject*, *UnknownInterface*, *UnknownMethod*, *UnknownProperty*, *PropertyReadOnly* (no
property is writable) and *InvalidArgs* (wrong signature). *LimitsExceeded* means a call
of more than {LENGTH_MAX_BYTES // 1024} KiB, or too many concurrent calls: more than
{MAX_CALLS_EACH} on one connection, {MAX_CALLS_USER} per user or {MAX_CALLS_USERS} in total.
Root is limited only by {MAX_CALLS} calls in total.
"""

ACTIONS = f"""\
All users may read. Changes are allowed for root, and for users whom
**polkit**(8) authorizes for the action below. polkit identifies the caller by its bus name. It asks
for a password only if the message allows interaction and *auth.no\\_user\\_interaction* is not
set. vastskyd waits {POLKIT_TIMEOUT_S:.0f} seconds for its answer, or {PROMPT_TIMEOUT_S:.0f} if it
may ask for a password. If polkit is not running, only root may change anything.
A host with only the storage role may only enrol its own disks, unless SetStorageTrust was called.

Rules can use three details: *method* is the method's name, *object* the object's id, and *name* its
name, which the password dialogue shows. polkit is asked about each object that a call names, and
about a new name; all must be allowed. Stores, the volumes that they adopt, backups, targets,
policies and new names have no *object*, and calls about the whole cluster have no *name* either.
With *object*, the call changes that object even if another one has taken its name meanwhile.
"""

FILES = """\
*/usr/share/dbus-1/interfaces/org.vastsky.Vastsky1.xml*
:   The interfaces in XML, with a description of each member, argument and option.

*/usr/share/polkit-1/actions/org.vastsky.vastsky1.policy*
:   The polkit actions: who may do what by default, and the texts of the password dialogue.

*/usr/share/dbus-1/system.d/org.vastsky.Vastsky1.conf*
:   Lets root own the name, and all users send calls.

*/usr/share/dbus-1/system-services/org.vastsky.Vastsky1.service*
:   Lets the bus start *vastskyd.service*.
"""

EXAMPLES = """\
List this host's objects, list all volumes of the cluster, and show one volume:

    $ busctl tree org.vastsky.Vastsky1
    $ busctl --json=pretty call org.vastsky.Vastsky1 /org/vastsky/Vastsky1 \\
        org.vastsky.Vastsky1.Manager ListVolumes 'a{sv}' 0
    $ busctl introspect org.vastsky.Vastsky1 /org/vastsky/Vastsky1/volumes/data

Create a volume of 100 GiB with three copies, and wait for the returned job:

    $ busctl call org.vastsky.Vastsky1 /org/vastsky/Vastsky1 org.vastsky.Vastsky1.Manager \\
        CreateVolume 'sta{sv}' data 107374182400 1 copies x 3
    o "/org/vastsky/Vastsky1/jobs/0123456789abcdef"
    $ busctl --timeout=40 call org.vastsky.Vastsky1 \\
        /org/vastsky/Vastsky1/jobs/0123456789abcdef \\
        org.vastsky.Vastsky1.Job Wait 'da{sv}' 30 0

Attach the volume, without asking for a password:

    $ busctl call org.vastsky.Vastsky1 /org/vastsky/Vastsky1/volumes/data \\
        org.vastsky.Vastsky1.Volume Attach 'sa{sv}' head1 1 auth.no_user_interaction b true

Enrol a disk of another host; the path stands for *store1:/dev/sdb*:

    $ busctl call org.vastsky.Vastsky1 \\
        /org/vastsky/Vastsky1/disks/store1_3a_2fdev_2fsdb \\
        org.vastsky.Vastsky1.Disk Enrol 'a{sv}' 0

Get the second page of the disks with the token from the first:

    $ busctl call org.vastsky.Vastsky1 /org/vastsky/Vastsky1 org.vastsky.Vastsky1.Manager \\
        ListDisks 'a{sv}' 2 limit x 100 after s TOKEN

Show a volume's state in the cluster, and on the host to which it is attached:

    $ busctl get-property org.vastsky.Vastsky1 /org/vastsky/Vastsky1/volumes/data \\
        org.vastsky.Vastsky1.Volume Health Head Device
    $ busctl get-property org.vastsky.Vastsky1 /org/vastsky/Vastsky1/attachments/ID \\
        org.vastsky.Vastsky1.Attachment State

Watch this host's changes; the second command needs root:

    $ gdbus monitor --system --dest org.vastsky.Vastsky1
    # busctl monitor org.vastsky.Vastsky1
"""

VERSIONING = """\
Releases may add members, options and values of strings. Incompatible changes get interfaces with a
new number, *org.vastsky.Vastsky2*.
"""

SEE_ALSO = (
    "**vastskyd**(8), **vastskyctl**(1), **vastskyd.toml**(5), **vastsky-attach**(7),"
    " **vastsky-objects**(1), **vastsky-libvirt-hook**(1), **vastsky-csi**(8), **busctl**(1),"
    " **gdbus**(1), **polkit**(8), **vastsky-probe**(1)"
)
