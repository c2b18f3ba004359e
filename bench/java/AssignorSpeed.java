import java.util.*;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.coordinator.group.api.assignor.*;
import org.apache.kafka.coordinator.group.assignor.UniformAssignor;
import org.apache.kafka.coordinator.group.modern.*;

/** Times Kafka's default assignor alone, for 6,000 topics of 12 partitions: the first member of a group, then the second. */
public class AssignorSpeed {
    static final int TOPICS = 6_000, PARTITIONS = 12, ROUNDS = 60, WARM_ROUNDS = 20;

    public static void main(String[] arguments) {
        Set<Uuid> topics = new HashSet<>();
        while (topics.size() < TOPICS) topics.add(Uuid.randomUuid());
        double[][] milliseconds = new double[2][ROUNDS];
        for (int round = 0; round < ROUNDS; round++) {
            Map<String, MemberAssignment> targets = Map.of();
            for (int size = 1; size <= 2; size++) {
                GroupSpec group = group(size, topics, targets);
                long began = System.nanoTime();
                targets = new UniformAssignor().assign(group, new Shapes()).members();
                milliseconds[size - 1][round] = (System.nanoTime() - began) / 1e6;
                for (MemberAssignment target : targets.values()) {
                    int count = target.partitions().values().stream().mapToInt(Set::size).sum();
                    if (count != TOPICS * PARTITIONS / size) throw new AssertionError(count + " partitions for one of " + size);
                }
            }
        }
        for (int size = 1; size <= 2; size++) {
            double[] warm = Arrays.copyOfRange(milliseconds[size - 1], ROUNDS - WARM_ROUNDS, ROUNDS);
            Arrays.sort(warm);
            System.out.printf("member %d: %.1f ms the first time, %.1f ms once compiled%n", size, milliseconds[size - 1][0], warm[WARM_ROUNDS / 2]);
        }
    }

    static GroupSpec group(int size, Set<Uuid> topics, Map<String, MemberAssignment> targets) {
        Map<String, MemberSubscriptionAndAssignmentImpl> members = new HashMap<>();
        Map<Uuid, Map<Integer, String>> owners = new HashMap<>();
        for (int number = 0; number < size; number++) {
            String id = "member-" + number;
            Assignment target = targets.containsKey(id) ? new Assignment(targets.get(id).partitions()) : Assignment.EMPTY;
            members.put(id, new MemberSubscriptionAndAssignmentImpl(Optional.empty(), Optional.empty(), topics, target));
            target.partitions().forEach((topic, indexes) -> indexes.forEach(index -> owners.computeIfAbsent(topic, any -> new HashMap<>()).put(index, id)));
        }
        return new GroupSpecImpl(members, SubscriptionType.HOMOGENEOUS, owners);
    }

    static class Shapes implements SubscribedTopicDescriber {
        public int numPartitions(Uuid topic) { return PARTITIONS; }
        public Set<String> racksForPartition(Uuid topic, int partition) { return Set.of(); }
    }
}
