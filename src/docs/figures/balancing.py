"""Writes balancing.svg next to this file, for balancing.md: 4 partitions with 3 replicas each, before and after a new broker gets its share."""

from drawing import DISK, MEMORY, OTHER, arrow, box, panel, rectangle, save, step, text


def brokers(y: int, replicas: list[str]) -> list[str]:
    """Each broker has a letter for each of its replicas: a capital one if it is the leader."""
    parts = []
    for index, letters in enumerate(replicas):
        x = 20 + index * 224
        parts.append(panel(x, y, 208, 84, f"Broker {index + 1}" + ("" if letters else ": new")))
        parts += [box(x + 14 + "abcd".index(one.lower()) * 46, y + 34, 40, 36, one.upper(), fill=DISK if one.isupper() else MEMORY) for one in letters]
    return parts


def figure() -> list[str]:
    return [
        *brokers(14, ["AbcD", "aBcd", "abCd", ""]),
        arrow("M460 104V157", OTHER),
        step(448, 135, "coreline cluster balance", OTHER, "end"),
        text(472, 135, "moves replicas and leadership while clients keep running", anchor="start"),
        *brokers(164, ["Abc", "aBd", "bCd", "acD"]),
        rectangle(20, 262, 18, 18, DISK) + text(46, 276, "leader", anchor="start"),
        rectangle(110, 262, 18, 18, MEMORY) + text(136, 276, "follower", anchor="start"),
        text(220, 276, "A to D are partitions with 3 replicas each", anchor="start"),
    ]


if __name__ == "__main__":
    save("balancing", "Balancing after a broker was added", 290, figure())
