"""Every API must treat the member of a role, and of a group in an access token, like a user who has the same ACLs itself.

Each API of src/security/required_rights.rs is asked by users who have only one of its permissions, who lack only one, and who have all.
The requests are those of conformance/rights.py, which compares the answers for users with Kafka's.
"""

# tests: quick jvm

import re
import struct
from functools import partial

from system.security.group_members import SOURCE, Table, rights, secured
from harness.cases.three_nodes import finish

# Controller listeners alone serve NodeCall.
RIGHTS_DO_NOT_MATTER = {"NodeCall"}


def ask_own(user, key, start):
    """Sends a request of Coreline's own whose other fields are 0 or empty. Returns the error code at the start of the response, and whether more follows."""
    if user.socket is None:
        user.open()
    answer = user.ask(struct.pack(">hhih", key, 0, 7, -1) + start + bytes(200))
    if isinstance(answer, rights.Reader):
        # APIs without an error code refuse with an empty response.
        return answer.i16(), any(answer.b[2:])
    user.socket.close()
    user.socket = None
    return answer


needed, _ = rights.read_table()
own = {
    name: 32_001 + int(number or 0)
    for name, number in re.findall(r"(\w+) = OWN_KEYS_FROM(?: \+ (\d+))?,", (SOURCE / "formats/protocol/api_versions.rs").read_text())
}
with secured() as cluster:
    cluster.begin()
    table = Table(cluster, sorted({right for each in needed.values() for right in each}))
    there, wrong, unaffected = rights.make_world("there"), [], set()
    listed = {rights.PROTOCOL.names[api["ApiKey"]]: api for api in table.admin.answer("ApiVersions", 0, {})["ApiKeys"]}
    name = struct.pack(">h", len(there.topic)) + there.topic.encode()
    starts = {"CompactTopic": name, "RedriveRecords": name + name, "ManageTrash": b"\2\0\0\0\1" + name}
    for api, permissions in needed.items():
        if api in own:
            questions = [(api, partial(ask_own, key=own[api], start=starts.get(api, b"")))]
        else:
            versions = max(listed[api]["MinVersion"], rights.PROTOCOL.oldest(api)), listed[api]["MaxVersion"]
            questions = [
                (title, partial(rights.ask, api=api, version=version, world=world, given=given, only_rights=only_rights))
                for title, version, world, given, only_rights in rights.questions(api, versions, there)
            ]
        results = [table.compare(title, sorted(permissions), ask) for title, ask in questions]
        wrong += [line for lines, _ in results for line in lines]
        unaffected |= set() if any(matter for _, matter in results) else {api}
finish(not wrong and unaffected == RIGHTS_DO_NOT_MATTER, "\n".join([f"{len(needed)} APIs; rights made no difference for {sorted(unaffected)}", *wrong]))
