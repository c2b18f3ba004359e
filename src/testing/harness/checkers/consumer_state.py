"""Tells in a line what a consumer of librdkafka last said of itself, so that one that gets nothing explains why."""
import json


def describe(statistics: str, topic: str, partition: int) -> str:
    """Returns how a consumer sees a partition and the brokers. `statistics` is the JSON that it gave; empty if it gave none."""
    if not statistics:
        return "it has no statistics yet"
    told = json.loads(statistics)
    # Connections that have another purpose, such as that to the group's coordinator, have no id.
    states = {broker["nodeid"]: broker["state"] for broker in told["brokers"].values() if broker["nodeid"] >= 0}
    brokers = ", ".join(f"{node} is {state}" for node, state in sorted(states.items())) or "none"
    seen = told["topics"].get(topic, {}).get("partitions", {}).get(str(partition))
    if seen is None:
        return f"it does not know the partition; brokers: {brokers}"
    return (
        f"fetch state {seen['fetch_state']}, next offset {seen['next_offset']}, last stable offset {seen['ls_offset']}, "
        f"high watermark {seen['hi_offset']}, leader {seen['leader']} in epoch {seen['leader_epoch']}; brokers: {brokers}"
    )
