// Prints how Kafka's TransactionCoordinator decides on every request in every state of a transaction. The output is the
// table src/coordinators/transactions/testdata/answers.txt.
//   java -Dorg.slf4j.simpleLogger.defaultLogLevel=off -cp "$(scripts/kafka classpath)" \
//     src/testing/clients/java/kafka/TransactionAnswers.java
// No broker is needed: the decisions are methods that take a TransactionMetadata. These methods are private and have the
// names that the Scala compiler gave them in Kafka 4.2, so another version may need other names. A running broker would
// not stay in the states in which markers are being written.

import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.util.HashSet;
import java.util.Map;
import java.util.Set;
import kafka.coordinator.transaction.TransactionCoordinator;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.requests.TransactionResult;
import org.apache.kafka.common.utils.internals.LogContext;
import org.apache.kafka.common.utils.internals.ProducerIdAndEpoch;
import org.apache.kafka.common.utils.Time;
import org.apache.kafka.coordinator.transaction.ProducerIdManager;
import org.apache.kafka.coordinator.transaction.TransactionMetadata;
import org.apache.kafka.coordinator.transaction.TransactionState;
import org.apache.kafka.coordinator.transaction.TxnTransitMetadata;
import org.apache.kafka.server.common.TransactionVersion;
import scala.Option;
import scala.Tuple2;
import scala.runtime.BooleanRef;
import scala.runtime.LongRef;
import scala.runtime.ShortRef;
import scala.util.Either;
import scala.util.Left;
import scala.util.Right;

public class TransactionAnswers {
  static final long ID = 1, OTHER_ID = 77;
  static final TopicPartition PARTITION = new TopicPartition("a", 0);
  static final String[] STATES = {
    "Empty", "Empty-recovered", "Ongoing", "PrepareCommit", "PrepareAbort", "PrepareAbort-timeout", "CompleteCommit",
    "CompleteAbort", "CompleteAbort-timeout"
  };
  static final String[] REQUESTS = {"init", "init-as", "add", "verify", "commit-1", "abort-1", "commit-2", "abort-2"};
  static final Method INIT = method("prepareInitProducerIdTransit");
  static final Method ADD = method("$anonfun$handleAddPartitionsToTransaction$3");
  static final Method VERIFY = method("$anonfun$handleVerifyPartitionsInTransaction$4");
  static final Method END_1 = method("$anonfun$endTransactionWithTV1$2");
  static final Method END_2 = method("$anonfun$endTransaction$2");
  static TransactionCoordinator coordinator;

  final TransactionMetadata txn = new TransactionMetadata(
      "t", ID, -1, -1, (short) -1, (short) -1, 5000, TransactionState.EMPTY, new HashSet<>(), -1, 1, TransactionVersion.TV_0);
  /** The transition that follows when all markers are written. Valid only while they are being written. */
  TxnTransitMetadata completion;

  static Method method(String name) {
    for (Method method : TransactionCoordinator.class.getDeclaredMethods()) {
      if (method.getName().equals(name)) {
        method.setAccessible(true);
        return method;
      }
    }
    throw new IllegalStateException("TransactionCoordinator has no method " + name + ": is this Kafka 4.2?");
  }

  static Either<?, ?> call(Method method, Object... arguments) {
    try {
      return (Either<?, ?>) method.invoke(Modifier.isStatic(method.getModifiers()) ? null : coordinator, arguments);
    } catch (ReflectiveOperationException e) {
      throw new IllegalStateException(method.getName(), e);
    }
  }

  static String name(Object error) {
    return switch ((Errors) error) {
      case NONE -> "ok";
      case CONCURRENT_TRANSACTIONS -> "concurrent";
      case PRODUCER_FENCED -> "fenced";
      case INVALID_PRODUCER_ID_MAPPING -> "mapping";
      case INVALID_TXN_STATE -> "state";
      case TRANSACTION_ABORTABLE -> "abortable";
      default -> throw new IllegalStateException("unexpected " + error);
    };
  }

  static TxnTransitMetadata transition(Either<?, ?> decided) {
    return (TxnTransitMetadata) ((Tuple2<?, ?>) ((Right<?, ?>) decided).value())._2();
  }

  /** Carries out a decision. Returns the answer, and by how much the epoch has increased. */
  String carryOut(Either<?, ?> decided) {
    if (decided instanceof Left<?, ?> refused) return name(refused.value());
    int before = txn.producerEpoch();
    txn.completeTransitionTo(transition(decided));
    if (txn.state() == TransactionState.PREPARE_COMMIT || txn.state() == TransactionState.PREPARE_ABORT) {
      completion = txn.prepareComplete(10);
    }
    return txn.producerEpoch() == before ? "ok" : "ok+" + (txn.producerEpoch() - before);
  }

  String init(Option<ProducerIdAndEpoch> expected) {
    Either<?, ?> decided = call(INIT, "t", 5000, 0, txn, expected);
    if (decided instanceof Left || transition(decided).txnState() != TransactionState.PREPARE_EPOCH_FENCE) return carryOut(decided);
    fence(transition(decided));
    return "concurrent";
  }

  void fence(TxnTransitMetadata fenced) {
    carryOut(end2(fenced.producerId(), fenced.producerEpoch(), TransactionResult.ABORT, false));
  }

  Either<?, ?> end2(long id, short epoch, TransactionResult result, boolean fromClient) {
    return call(END_2, coordinator, new LongRef(0), txn, new ShortRef((short) 0), new BooleanRef(false), id, epoch, fromClient, 0,
        TransactionVersion.TV_2, result, "t");
  }

  String ask(String request, long id, short epoch, TransactionVersion version) {
    Set<TopicPartition> partitions = new HashSet<>(Set.of(PARTITION));
    TransactionResult result = request.startsWith("commit") ? TransactionResult.COMMIT : TransactionResult.ABORT;
    switch (request) {
      case "init": return init(Option.empty());
      case "init-as": return init(Option.apply(new ProducerIdAndEpoch(id, epoch)));
      case "add": return carryOut(call(ADD, coordinator, txn, id, epoch, partitions, 0, version));
      case "verify":
        Either<?, ?> verified = call(VERIFY, txn, id, epoch, partitions);
        return name(verified instanceof Left<?, ?> no ? no.value() : ((Map<?, ?>) ((Right<?, ?>) verified).value()).get(PARTITION));
      case "commit-1", "abort-1":
        return carryOut(call(END_1, coordinator, txn, id, true, epoch, result, new BooleanRef(false), 0, "t"));
      default: return carryOut(end2(id, epoch, result, true));
    }
  }

  static TransactionAnswers in(String state, boolean second) {
    TransactionVersion version = second ? TransactionVersion.TV_2 : TransactionVersion.TV_0;
    TransactionAnswers in = new TransactionAnswers();
    for (int i = 0; i < 5; i++) in.init(Option.empty());
    if (state.equals("Empty-recovered")) in.ask("init-as", ID, in.txn.producerEpoch(), version);
    if (state.startsWith("Empty")) return in;
    in.ask("add", ID, in.txn.producerEpoch(), version);
    if (state.equals("Ongoing")) return in;
    String end = (state.contains("Commit") ? "commit-" : "abort-") + (second ? 2 : 1);
    if (state.endsWith("timeout")) in.fence(in.txn.prepareFenceProducerEpoch());
    else in.ask(end, ID, in.txn.producerEpoch(), version);
    if (state.startsWith("Complete")) in.txn.completeTransitionTo(in.completion);
    return in;
  }

  public static void main(String[] args) {
    ProducerIdManager ids = () -> 1000;
    scala.Function0<ProducerIdManager> makeIds = () -> ids;
    coordinator = new TransactionCoordinator(null, null, makeIds, null, null, Time.SYSTEM, new LogContext());
    System.out.println("state                 by request  now        before     older      next       other");
    for (String state : STATES) {
      for (boolean second : state.startsWith("Empty") ? new boolean[] {false} : new boolean[] {false, true}) {
        for (String request : REQUESTS) {
          String by = state.startsWith("Empty") ? "-" : second ? "v2" : "v1";
          StringBuilder line = new StringBuilder(String.format("%-21s %-2s %-8s", state, by, request));
          for (int who = 0; who < (request.equals("init") ? 1 : 5); who++) {
            TransactionAnswers in = in(state, second);
            short epoch = (short) (in.txn.producerEpoch() + new int[] {0, -1, -2, 1, 0}[who]);
            TransactionVersion version = second ? TransactionVersion.TV_2 : TransactionVersion.TV_0;
            line.append(String.format(" %-10s", in.ask(request, who == 4 ? OTHER_ID : ID, epoch, version)));
          }
          System.out.println(line.toString().stripTrailing());
        }
      }
    }
  }
}
