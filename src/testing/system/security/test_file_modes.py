"""Other users of the machine cannot read what a node stores, whatever its umask."""

import stat

from harness.nodes import SMALL_MEMORY, Node


def mode(path):
    return stat.S_IMODE(path.stat().st_mode)


def test_data_and_backups_are_closed_to_others_but_not_to_the_group(home, binary, request):
    (store := home / "store").mkdir()
    node = Node(home, "node", SMALL_MEMORY, f"coreline.remote.storage.url=file://{store}", "coreline.backup.interval.ms=1000")
    request.addfinalizer(node.end)
    node.launcher = ["sh", "-c", 'umask 002 && exec "$@"', "sh"]
    node.start().run("produce", "salaries", input="confidential\n")
    node.run("backup", "create")
    node.stop()
    for root in (node.data, store):
        assert {mode(path) for path in root.rglob("*")} == {0o770, 0o660}
        # As an earlier release has left it.
        root.chmod(0o755)
    node.start()
    assert [mode(node.data), mode(store)] == [0o750, 0o750]
