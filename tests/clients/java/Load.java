// Writes numbered keys with the TiKV Java client until a file named `stop` appears, and then checks all of them.
//
// Usage: java -cp JARS Load.java raw|txn PD_ADDRESSES

import static java.nio.charset.StandardCharsets.UTF_8;

import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Iterator;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.TimeUnit;
import org.tikv.common.BytePairWrapper;
import org.tikv.common.ByteWrapper;
import org.tikv.common.PDChecker;
import org.tikv.common.PDClient;
import org.tikv.common.TiConfiguration;
import org.tikv.common.TiSession;
import org.tikv.common.util.BackOffer;
import org.tikv.common.util.ConcreteBackOffer;
import org.tikv.kvproto.Kvrpcpb.KvPair;
import org.tikv.shade.com.google.protobuf.ByteString;
import org.tikv.txn.TwoPhaseCommitter;

public class Load {
  /** Each prefix has its own Region, and every write sets one key under each. */
  static final List<String> PREFIXES = List.of("a", "b");

  static final int BACKOFF_MS = 10_000;
  static final int LOCK_TTL_MS = 3_000;
  static final int PAUSE_MS = 20;
  static final int RETRY_SECONDS = 120;

  static TiSession session;
  static boolean isRaw;
  static long lastTimestamp;
  static int retries;

  public static void main(String[] arguments) {
    // The client's threads would keep the JVM alive after a failure.
    try {
      run(arguments[0], arguments[1]);
      System.exit(0);
    } catch (Throwable error) {
      error.printStackTrace();
      System.exit(1);
    }
  }

  static void run(String mode, String pd) throws Exception {
    isRaw = mode.equals("raw");
    TiConfiguration settings =
        isRaw ? TiConfiguration.createRawDefault(pd) : TiConfiguration.createDefault(pd);
    // The default of 200 ms is too short for a busy machine.
    settings.setTimeout(1_000);
    session = TiSession.create(settings);
    session.splitRegionAndScatter(List.of("b".getBytes(UTF_8)));

    int count = 0;
    long longestNanos = 0;
    for (; !Files.exists(Path.of("stop")); count++) {
      int number = count;
      long began = System.nanoTime();
      retry(() -> write(number));
      longestNanos = Math.max(longestNanos, System.nanoTime() - began);
      System.out.println("acknowledged " + number);
      Thread.sleep(PAUSE_MS);
    }

    for (String prefix : PREFIXES) {
      List<KvPair> pairs = retry(() -> scan(prefix));
      check(pairs.size() == count, pairs.size() + " keys start with " + prefix + " instead of " + count);
      for (int number = 0; number < count; number++) {
        KvPair pair = pairs.get(number);
        boolean isRight = pair.getKey().equals(key(prefix, number)) && pair.getValue().equals(value(number));
        check(isRight, "write " + number + " reads as " + pair);
      }
    }
    System.out.printf(
        "checked %d %s writes with %d retries; the slowest took %d ms%n",
        count, mode, retries, TimeUnit.NANOSECONDS.toMillis(longestNanos));
    checkAdministration();
  }

  static Void write(int number) throws Exception {
    // With cached Regions, raw writes would never need PD.
    session.getRegionManager().clearRegionCache();
    if (isRaw) {
      try (var client = session.createRawClient()) {
        PREFIXES.forEach(prefix -> client.put(key(prefix, number), value(number)));
      }
      return null;
    }
    byte[] primary = key(PREFIXES.get(0), number).toByteArray();
    byte[] secondary = key(PREFIXES.get(1), number).toByteArray();
    byte[] value = value(number).toByteArray();
    try (var committer = new TwoPhaseCommitter(session, timestamp(), LOCK_TTL_MS)) {
      committer.prewritePrimaryKey(backOffer(), primary, value);
      committer.prewriteSecondaryKeys(
          primary, List.of(new BytePairWrapper(secondary, value)).iterator(), BACKOFF_MS);
      long commit = timestamp();
      committer.commitPrimaryKey(backOffer(), primary, commit);
      committer.commitSecondaryKeys(List.of(new ByteWrapper(secondary)).iterator(), commit, BACKOFF_MS);
    }
    return null;
  }

  static List<KvPair> scan(String prefix) {
    ByteString start = ByteString.copyFromUtf8(prefix);
    if (isRaw) {
      try (var client = session.createRawClient()) {
        return client.scanPrefix(start);
      }
    }
    List<KvPair> pairs = new ArrayList<>();
    Iterator<KvPair> iterator = session.createSnapshot().scanPrefix(start);
    iterator.forEachRemaining(pairs::add);
    return pairs;
  }

  /** Makes the calls with which TiSpark and bulk loads hold back GC and merges. */
  static void checkAdministration() throws Exception {
    PDClient pd = session.getPDClient();
    long now = retry(Load::timestamp);
    long oldest = pd.updateServiceGCSafePoint("java", 600, now, backOffer());
    check(oldest <= now, "the oldest service safe point " + oldest + " is after " + now);
    // The client only logs the errors of these HTTP requests.
    pd.keepPauseChecker(PDChecker.Merge);
    retry(() -> expectPaused(true));
    pd.stopKeepPauseChecker(PDChecker.Merge);
    pd.resumeChecker(PDChecker.Merge);
    retry(() -> expectPaused(false));
  }

  static Void expectPaused(Boolean expected) throws InterruptedException {
    // Pausing happens in the background.
    Thread.sleep(1_000);
    Boolean paused = session.getPDClient().isCheckerPaused(PDChecker.Merge);
    if (!expected.equals(paused)) {
      throw new IllegalStateException("the merge checker has paused=" + paused);
    }
    return null;
  }

  static long timestamp() {
    long timestamp = session.getTimestamp().getVersion();
    check(timestamp > lastTimestamp, "timestamp " + timestamp + " follows " + lastTimestamp);
    lastTimestamp = timestamp;
    return timestamp;
  }

  /** Repeats a call that throws an exception, as an application would. A failed check is not repeated. */
  static <T> T retry(Callable<T> call) throws Exception {
    long began = System.nanoTime();
    while (true) {
      try {
        return call.call();
      } catch (Exception error) {
        if (System.nanoTime() - began > TimeUnit.SECONDS.toNanos(RETRY_SECONDS)) {
          throw error;
        }
        retries++;
        System.out.println("retrying after " + error);
        Thread.sleep(PAUSE_MS);
      }
    }
  }

  static void check(boolean holds, String failure) {
    if (!holds) {
      throw new AssertionError(failure);
    }
  }

  static BackOffer backOffer() {
    return ConcreteBackOffer.newCustomBackOff(BACKOFF_MS);
  }

  static ByteString key(String prefix, int number) {
    return ByteString.copyFromUtf8(String.format("%s%08d", prefix, number));
  }

  static ByteString value(int number) {
    return ByteString.copyFromUtf8("value " + number);
  }
}
