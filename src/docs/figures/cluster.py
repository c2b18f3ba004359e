"""Writes cluster.svg next to this file: the cluster of "Set up a 3-node cluster" in cluster.md, with a topic of 3 partitions."""

from drawing import DISK, INK, MEMORY, MUTED, OTHER, PANEL, WIDTH, WRITE, arrow, box, rectangle, save, step, text

HEIGHT = 486
NODES, NODE_WIDTH, NODE_PITCH = 3, 230, 325


def left_of(node: int) -> int:
    return 20 + node * NODE_PITCH


def row_of(partition: int) -> int:
    return 160 + partition * 52


def node_with_roles(node: int) -> list[str]:
    """Node N leads partition N, and the first node is the active controller."""
    x = left_of(node)
    parts = [
        rectangle(x, 96, NODE_WIDTH, 340, PANEL),
        text(x + NODE_WIDTH - 14, 116, f"Node {node + 1}", 14, INK, "end", "bold"),
        rectangle(x + 10, 126, NODE_WIDTH - 20, 196, MEMORY),
        text(x + 22, 148, "Broker", 14, INK, "start", "bold"),
        box(x + 10, 356, NODE_WIDTH - 20, 68, "Active controller" if node == 0 else "Controller", "metadata log", DISK if node == 0 else MEMORY),
        arrow(f"M{x + NODE_WIDTH // 2} 355V323", MUTED, dashed=True),
        text(x + NODE_WIDTH // 2 + 10, 344, "metadata", anchor="start"),
        arrow(f"M{x + NODE_WIDTH // 2} 56V125", WRITE),
    ]
    for partition in range(NODES):
        role, fill = ("leader", DISK) if partition == node else ("follower", MEMORY)
        parts.append(box(x + 22, row_of(partition), NODE_WIDTH - 44, 36, f"orders-{partition}: {role}", fill=fill))
    return parts


def replication(leader: int, follower: int) -> str:
    """Returns an arrow between two replicas, which passes below the replica of a node between them."""
    y, direction = row_of(leader) + 18, 1 if follower > leader else -1
    start = left_of(leader) + NODE_WIDTH // 2 + direction * (NODE_WIDTH // 2 - 22)
    end = left_of(follower) + NODE_WIDTH // 2 - direction * (NODE_WIDTH // 2 - 21)
    if abs(follower - leader) == 1:
        return arrow(f"M{start} {y}H{end}", OTHER)
    return arrow(f"M{start + direction * 50} {y}V{y + 26}H{end - direction * 70}V{y}H{end}", OTHER)


def figure() -> list[str]:
    return [
        box(20, 14, WIDTH - 40, 42, "Producers and consumers"),
        step(146, 81, "Requests to the leaders, port 9092", WRITE, "start"),
        *(part for node in range(NODES) for part in node_with_roles(node)),
        *(replication(leader, follower) for leader in range(NODES) for follower in range(NODES) if leader != follower),
        step(297, 168, "Replication", OTHER),
        arrow(f"M{left_of(0) + NODE_WIDTH - 10} 390H{left_of(1) + 9}", MUTED),
        arrow(f"M{left_of(0) + NODE_WIDTH // 2} 424V454H{left_of(2) + NODE_WIDTH // 2}V425", MUTED),
        step(297, 380, "Raft", MUTED),
        step(WIDTH // 2, 473, "Controller quorum, port 9093", MUTED),
    ]


if __name__ == "__main__":
    save("cluster", "A cluster of 3 nodes", HEIGHT, figure())
