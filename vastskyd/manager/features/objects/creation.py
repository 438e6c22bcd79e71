"""Creates object stores and their sets. Each request is one transaction, so that a refusal leaves
nothing behind."""

from contextlib import suppress
from itertools import count

import msgspec

from vastskyd.manager.commands.service_checks import check_service_heads, checked_address
from vastskyd.manager.commands.service_heads import choose_heads
from vastskyd.manager.commands.volumes import attach_volume, create_volume
from vastskyd.manager.features.objects.certificates import (
    bucket_names,
    internal_pair,
    new_ca,
    renew_certificate,
    tls_names,
    tls_pair,
)
from vastskyd.manager.features.objects.rules import start_store_job
from vastskyd.manager.features.objects.state import (
    Store,
    all_stores,
    find_store,
    part_of,
    put_settings,
)
from vastskyd.manager.rules.attachment.head_choice import successors, takes_any_head
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.space.geometry import default_copies
from vastskyd.manager.state.upgrade import is_upgraded
from vastskyd.manager.state.volumes import name_taken
from vastskyd.model.api import requests
from vastskyd.model.cluster.events import Severity
from vastskyd.model.cluster.jobs import Job
from vastskyd.model.cluster.objects import checks as store_checks
from vastskyd.model.cluster.objects.services import OBJECTS_USER, SETS_MAX
from vastskyd.model.cluster.objects.stores import (
    INDEX,
    LOCATIONS_MAX,
    SET_ID_MAX,
    AdoptedVolume,
    StorePart,
    StoreSet,
    StoreSettings,
    set_matches_index,
)
from vastskyd.model.cluster.records import Volume
from vastskyd.model.cluster.serving import Mount, Serving
from vastskyd.model.errors import BusyError, ConflictError, ExistsError, InvalidError, NoSpaceError
from vastskyd.model.ids import NodeId, VolumeId
from vastskyd.model.times import shown_time
from vastskyd.model.units import GIB, MIB, format_size

# With SETS_MAX sets each, all ports stay below the kernel's ephemeral range.
STORES_MAX = 100
_PORT_FIRST = 19200
_PORTS_OF_PART = 4
# A gateway leaves 64 MiB of a set free, and an empty PostgreSQL cluster takes about 40 MiB.
_VOLUME_MIN_BYTES = 128 * MIB
_ANCHOR_BYTES = 16 * MIB
_INDEX_COPIES = 3


def create_store(context: PlanningContext, request: requests.CreateStore) -> Job:
    _check_new(context, request.name, request.locations)
    _check_size(request.size_bytes, "a set")
    index = _new_index(context, request)
    store = _record_store(context, index, request, Mount(create=True, owner=OBJECTS_USER))
    heads = store.index.standby
    for head in _spread(context, store.index, request.locations):
        volume = _new_set_volume(context, store, request)
        standby = tuple(each for each in heads if each != head)
        store = _record_set(context, store, volume, head, standby)
    return start_store_job(context, store)


def adopt_store(context: PlanningContext, request: requests.AdoptStore) -> Job:
    """Creates a store from existing volumes, without formatting them or initializing the index."""
    _check_new(context, request.name, request.locations)
    sets = _numbered(request.sets)
    if bool(request.index) == bool(request.index_url):
        raise InvalidError("name either the index volume or the URL of an external index")
    # Renaming one volume must not change what another argument refers to.
    texts = (*filter(None, [request.index]), *(text for _, text in sets))
    found = {text: context.records.volume(text) for text in texts}
    if request.index:
        index = _adopted(context, request.index, f"{request.name}-index")
        _check_times(context, found[request.index], [found[t] for _, t in sets], request.force)
    else:
        index = _new_volume(context, f"{request.name}-index", _ANCHOR_BYTES, copies_min=1)
    mount = Mount(create=not request.index, owner=OBJECTS_USER)
    store = _record_store(context, index, request, mount)
    heads = store.index.standby
    firsts = _spread(context, store.index, request.locations)
    if len(sets) < request.locations:
        raise InvalidError(
            f"--locations {request.locations} needs at least {request.locations} sets",
            hint="name each of the store's sets with --set, or lower --locations",
        )
    for position, (number, text) in enumerate(sets):
        volume = _adopted(context, found[text].id, f"{store.name}-set-{number}")
        store = put_settings(context, store, last_set=number - 1)
        head = firsts[position % len(firsts)]
        standby = tuple(each for each in heads if each != head)
        store = _record_set(context, store, volume, head, standby, is_new=False)
    for volume in store.volumes(context.records)[0 if request.index else 1 :]:
        attach_volume(context, requests.AttachVolume(volume=volume.id, head=volume.standby[0]))
    former = (AdoptedVolume(volume=v.id, name=v.name, standby=v.standby) for v in found.values())
    return start_store_job(context, put_settings(context, store, adopted=tuple(former)))


def _check_times(context: PlanningContext, index: Volume, sets: list[Volume], force: bool) -> None:
    """Refuses restored sets that may lack files of the restored index."""
    for each in sets if index.restored_s else ():
        if not each.restored_s or set_matches_index(each.restored_s, index.restored_s):
            continue
        message = (
            f"volume {each.name} is from {shown_time(each.restored_s)}, not from the hour after the"
            f" index ({shown_time(index.restored_s)}), so objects may lack their files"
        )
        if not force and is_upgraded(context):  # until then, --force is refused too
            hint = "restore backups that match, as `vastskyctl backup list` shows; or add --force"
            raise ConflictError(message, hint=hint)
        context.warnings.append(f"{message}; `vastskyctl objects show STORE` will count them")


def add_set(context: PlanningContext, request: requests.AddStoreSet) -> Job:
    store = changeable_store(context, request.store)
    if request.set_id:
        store = _before_set(context, store, request.set_id)
    if len(store.settings.sets) >= SETS_MAX or store.settings.last_set >= SET_ID_MAX:
        raise ConflictError(
            f"object store {store.name} cannot have more sets; the limit is {SETS_MAX}",
            hint="grow a set with `vastskyctl volume grow NAME SIZE`",
        )
    _check_size(request.size_bytes, "a set")
    weight = store_checks.set_weight(request.weight)
    volume = _new_set_volume(context, store, request)
    store = _record_set(context, store, volume, request.head, request.standby, weight=weight)
    return start_store_job(context, renew_certificate(context, store), volume)


def _before_set(context: PlanningContext, store: Store, number: int) -> Store:
    """Returns the store whose next set gets this id."""
    if not 0 < number <= SET_ID_MAX:
        raise InvalidError(f"a set cannot have the id {number}", hint=f"use 1 to {SET_ID_MAX}")
    if any(each.id == number for each in store.settings.sets):
        raise ExistsError(
            f"object store {store.name} has a set {number} already", hint="omit --id for a new set"
        )
    if number <= store.settings.last_set:
        raise ConflictError(
            f"object store {store.name} has had a set {store.settings.last_set}, so a new set needs"
            " a higher id",
            hint="omit --id",
        )
    return put_settings(context, store, last_set=number - 1)


def changeable_store(context: PlanningContext, text: str) -> Store:
    store = find_store(context.records, text)
    check_not_releasing(store)
    if store.settings.deleting:
        raise BusyError(
            f"object store {store.name} is being deleted",
            hint=f"if that has failed, repeat `vastskyctl objects delete {store.name}`",
        )
    return store


def check_not_releasing(store: Store) -> None:
    if store.settings.releasing:
        raise BusyError(
            f"object store {store.name} is releasing its volumes",
            hint="`vastskyctl job list --running` shows the progress",
        )


def check_locations(locations: int) -> int:
    if not 1 <= locations <= LOCATIONS_MAX:
        raise InvalidError(
            f"files cannot be stored in {locations} locations", hint=f"use 1 to {LOCATIONS_MAX}"
        )
    return locations


def checked_url(context: PlanningContext, store: VolumeId, text: str) -> str:
    database = store_checks.database_of(store_checks.index_url(text))
    for other in all_stores(context.records):
        if other.id != store and store_checks.database_of(other.settings.index_url) == database:
            shown = store_checks.shown_url(other.settings.index_url)
            raise ConflictError(
                f"object store {other.name} uses the index {shown}", hint="use another database"
            )
    store_checks.check_ssl_mode(text)
    return text


def _check_new(context: PlanningContext, name: str, locations: int) -> None:
    stores = all_stores(context.records)
    store_checks.store_name(name)
    if any(name in (each.name, each.id) for each in stores):
        raise ExistsError(
            f"there is an object store {name} already",
            hint=f"`vastskyctl objects show {name}` shows it",
        )
    if len(stores) >= STORES_MAX:
        raise ConflictError(f"a cluster can have at most {STORES_MAX} object stores")
    check_locations(locations)


def _check_size(size_bytes: int, what: str) -> None:
    if size_bytes < _VOLUME_MIN_BYTES:
        raise InvalidError(
            f"{format_size(max(0, size_bytes))} is too small for {what}",
            hint=f"ask for {format_size(_VOLUME_MIN_BYTES)} or more",
        )


def _new_index(context: PlanningContext, request: requests.CreateStore) -> Volume:
    if request.index_url and request.index_size_bytes:
        raise InvalidError("an external index has no size", hint="omit one of the two options")
    size_bytes = _ANCHOR_BYTES
    if not request.index_url:
        usual_bytes = min(max(request.size_bytes // 50, 512 * MIB), 64 * GIB)
        size_bytes = request.index_size_bytes or usual_bytes
        _check_size(size_bytes, "an index")
    return _new_volume(context, f"{request.name}-index", size_bytes, request.copies)


def _new_volume(context: PlanningContext, name: str, size_bytes: int, copies_min: int) -> Volume:
    """Creates the index volume, with three copies if they fit: it is the only list of objects."""

    def create(copies: int) -> Volume:
        request = requests.CreateVolume(name=name, size_bytes=size_bytes, copies=copies)
        return context.records.volume(create_volume(context, request).subject)

    copies_min = copies_min or default_copies(context)
    for copies in range(_INDEX_COPIES, max(1, copies_min), -1):
        with suppress(NoSpaceError):
            return create(copies)
    return create(copies_min)


def _new_set_volume(
    context: PlanningContext, store: Store, request: requests.CreateStore | requests.AddStoreSet
) -> Volume:
    new_volume = requests.CreateVolume(
        name=f"{store.name}-set-{store.settings.last_set + 1}",
        size_bytes=request.size_bytes,
        copies=request.copies,
        thin=request.thin,
    )
    return context.records.volume(create_volume(context, new_volume).subject)


def _numbered(texts: tuple[str, ...]) -> list[tuple[int, str]]:
    """Parses ID=VOLUME."""
    if not 1 <= len(texts) <= SETS_MAX:
        raise InvalidError(f"name 1 to {SETS_MAX} sets", hint="write for example 1=restored-set-1")
    found: dict[int, str] = {}
    for text in texts:
        digits, _, volume = text.partition("=")
        number = int(digits) if digits.isascii() and digits.isdigit() and len(digits) < 6 else 0
        if not (volume and 1 <= number <= SET_ID_MAX) or number in found:
            raise InvalidError(
                f"{text[:80]!r} does not name another set",
                hint="write ID=VOLUME, with the id that the set had, such as 1=restored-set-1",
            )
        found[number] = volume
    return sorted(found.items())


def _adopted(context: PlanningContext, text: str, name: str) -> Volume:
    """Returns the volume under its name in the store."""
    volume = context.records.volume(text)
    if volume.serving or volume.user_attachment():
        raise BusyError(
            f"volume {volume.name} is in use, or is named twice",
            hint="it must be detached, and not served",
        )
    if volume.for_guest or volume.shared:
        raise ConflictError(
            f"volume {volume.name} is a guest disk or is shared, unlike the volumes of a store",
            hint="name a clone or a restored backup of the store's volume",
        )
    if not volume.epoch:
        raise ConflictError(f"volume {volume.name} is empty: it has never been attached")
    if name != volume.name and context.records.volume_named(name) is not None:
        raise name_taken(name, hint="choose another store name")
    return msgspec.structs.replace(volume, name=name, restored_s=0.0)


def _record_store(
    context: PlanningContext, index: Volume, request: requests.NewStore, mount: Mount
) -> Store:
    if not request.address:
        raise InvalidError("a store needs an address", hint="write for example 192.0.2.20/24")
    url = request.index_url and checked_url(context, index.id, request.index_url)
    dns_names = store_checks.checked_list(request.dns_names, store_checks.dns_name, "DNS names")
    part = StorePart(store=index.id, number=INDEX, port=_free_port(context), database=not url)
    address = checked_address(context, index, request.address)
    index = _served(context, index, _serving(part, mount, address), request.head, request.standby)
    ca = new_ca(context, index.id)
    settings = StoreSettings(
        name=request.name,
        ca=ca,
        internal=internal_pair(context, ca),
        tls=tls_pair(context, ca, tls_names(context, dns_names, [index]) + bucket_names(dns_names)),
        new=isinstance(request, requests.CreateStore),
        index_url=url,
        locations=request.locations,
        dns_names=dns_names,
    )
    context.records.update(index, store=settings)
    message = f"object store {request.name} is created at {address}"
    context.event(Severity.INFO, "store-created", index.id, message)
    return Store(context.records.volumes[index.id], settings)


def _record_set(
    context: PlanningContext,
    store: Store,
    volume: Volume,
    head: str,
    standby: tuple[NodeId, ...] | None,
    *,
    is_new: bool = True,
    **members: int,
) -> Store:
    number = store.settings.last_set + 1
    part = StorePart(store=store.id, number=number, port=_free_port(context))
    serving = _serving(part, Mount(create=is_new, owner=OBJECTS_USER))
    volume = _served(context, volume, serving, head, standby)
    context.records.put(volume)
    location = _location(context, volume.standby[0])
    new = StoreSet(id=number, volume=volume.id, location=location, joining=True)
    sets = (*store.settings.sets, msgspec.structs.replace(new, **members))
    return put_settings(context, store, sets=sets, last_set=number)


def _serving(part: StorePart, mount: Mount, address: str = "") -> Serving:
    return Serving(initiators=(), user="", secret="", address=address, mount=mount, store=part)


def _served(
    context: PlanningContext,
    volume: Volume,
    serving: Serving,
    head: str,
    standby: tuple[NodeId, ...] | None,
) -> Volume:
    """Returns the volume with its services and heads. Its first standby head is to serve it."""
    volume = msgspec.structs.replace(volume, serving=serving)
    volume = msgspec.structs.replace(volume, standby=choose_heads(context, volume, head, standby))
    check_service_heads(context, volume)
    return volume


def _location(context: PlanningContext, head: NodeId) -> str:
    return context.records.nodes[head].rack or head


def _spread(context: PlanningContext, index: Volume, locations: int) -> list[NodeId]:
    """Returns the first heads that are in different locations."""
    firsts: dict[str, NodeId] = {}
    heads = index.standby
    for head in successors(context, index, None) if takes_any_head(context, index) else heads:
        firsts.setdefault(_location(context, head), head)
    if len(firsts) < locations:
        raise ConflictError(
            f"{locations} locations need heads in as many racks, but {', '.join(heads)}"
            f" {'is' if len(heads) == 1 else 'are'} in {len(firsts)}",
            hint="name a standby head in another rack; `vastskyctl node list` shows the racks",
        )
    return list(firsts.values())[:locations]


def _free_port(context: PlanningContext) -> int:
    records = context.records
    volumes: set[VolumeId] = set().union(*records.indexes.store_parts.values())
    taken = {part.port for each in volumes if (part := part_of(records.volumes[each]))}
    taken |= {port for node in records.nodes.values() for port in (node.port, node.export_port)}
    blocks = count(_PORT_FIRST, _PORTS_OF_PART)
    return next(port for port in blocks if taken.isdisjoint(range(port, port + _PORTS_OF_PART)))
