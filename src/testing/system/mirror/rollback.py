"""Rolls back records and groups as migration.md says. The source is a Coreline node, which the command uses only as a client."""

from system.mirror.move_steps import mirror


def copy(new, topics, groups):
    """Returns the exit code of `copy-back`."""
    flags = [f"--topic={topic}" for topic in topics.split()] + [f"--group={group}" for group in groups.split()]
    return mirror(new, "copy-back", "old", *flags).returncode


def interrupt(old, new, topic, count):
    """Leaves the source as a copy does that is interrupted after some records. Before the promotion, the topic had 1."""
    lines = new.run("consume", topic, "--partition", "0", "--offset", "1", "--exit", "--json").splitlines(keepends=True)
    old.run("produce", topic, "--format", "json", input="".join(lines[:count]))
