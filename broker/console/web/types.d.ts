// The JSON that the pages read. Only the type checker uses this file.

/** A page has its elements from the start, and load() fills them. */
interface Page {
  title: string;
  parts: HTMLElement[];
  /** Adds a sentence to `problems` for each part that it cannot read. It throws if it has nothing to show. */
  load(problems: Set<string>): Promise<void>;
  /** The time between loads. 0: it loads once. The default grows with the time that a load takes. */
  refreshMs?: number;
  /** Is called when a refresh has failed. The page then withdraws its claims that nodes or partitions are healthy. */
  onFailure?(): void;
}

/** The browser adds `readAt`. */
interface View { node: number; stale: boolean; ageMs: number | null; unreachable: number[]; readAt: number }

interface Session { needsLogin: boolean; mechanisms: string[]; user?: string | null; node?: number; version?: string }
interface Traffic { ms: number; bytesIn: number; bytesOut: number; recordsIn: number; produce: [number, number][] }

interface Finding { why?: string; node?: number; topic?: string; partition?: number; directory?: string }
interface StatusNode extends Finding {
  id: number; serves: boolean; maintenance: boolean; version: string | null; highest_level: number | null;
}
interface HealingMove {
  topic: string; partition: number; from: number[]; to: number[]; why: string;
  running: boolean; bytes: number; copied_bytes: number;
}
interface Status {
  well: boolean; topics: number; partition_count: number;
  offline: number | null; under_min_isr: number | null; under_replicated: number | null; reassigning: number | null;
  quorum: { leader: number; current: boolean; voters: Finding[] };
  stale: boolean;
  missing: string[]; partitions_with_silent_leader: number;
  node_problems: { node: number; kind: string; text: string; needs_attention: boolean }[];
  single_replica_topics: { count: number; topics: string[] };
  unsynced_topics: { count: number; topics: string[] };
  critical_racks: { count: number; racks: { rack: string; why: string; remedies: string[] }[] } | null;
  healing: {
    summary: string | null; notes: string[]; moves: HealingMove[]; unrepaired_replicas: number;
    unrelieved_brokers: number;
  } | null;
  share_group_state: { why: string | null; note: string | null } | null;
  nodes: StatusNode[];
  controllers: StatusNode[]; other_clusters: Finding[]; disks: Finding[]; partitions: Finding[]; compaction: Finding[];
  compaction_needs_upgrade: boolean;
  cleanup_paused: boolean;
  salvage: { needs_attention: boolean; why: string }[];
  open_transactions: { transactional_id: string; age_ms: number }[];
  certificates: { node: number; listener: string; expires_in_s: number; reload_failed: boolean }[];
  links: { name: string; findings: { topic: string | null; why: string }[] }[];
}

interface Lag { lag: number | null; lag_ms: number | null; lag_at_least: number; lag_is_exact: boolean }
interface MirrorMark { link: string; state: string }
interface MirrorPartition extends Lag {
  partition: number; leader: number | null; end_offset: number | null; source_end_offset: number | null;
  cut: number | null; problem: string | null;
}
interface Mirror extends Lag {
  name: string; state: string; reason: string | null; problem: string | null; partition_count: number;
  partitions?: MirrorPartition[];
}
interface LinkGroup {
  name: string; state: string; reason: string | null; partition_count: number; copied_time_ms: number | null;
}
interface LinkNote { name: string; reason: string; since_time_ms: number | null }
/** The list of links has no topics, groups or notes. */
interface ClusterLink extends Lag, Record<string, unknown> {
  name: string; state: string; reason: string | null; source: string | null; source_config: string | null;
  topic_pattern: string | null; group_pattern: string | null; throttle_bytes: number | null;
  exclude_topic_pattern: string | null; exclude_group_pattern: string | null;
  topic_count: number; topic_states: Record<string, number>; offsets_time_ms: number | null;
  topics: Mirror[]; groups: LinkGroup[];
  /** Each key also names a field with a list of notes. */
  finding_phrases: Record<string, string>;
}

interface Field {
  size: number; base64: string;
  /** It has either `id` or `guid`, and either `json` or `error`. */
  schema?: { id?: number; guid?: string; format?: string; json?: string; warning?: string; error?: string };
}
interface KafkaRecord {
  offset: number; timestamp: number; compression: string; producerId: number; transaction: string | null;
  key: Field | null; value: Field | null; headers: { key: Field; value: Field | null }[]; headerCount: number;
  unreadable?: string;
}
interface Records { errorCode: number; nextOffset: number; highWatermark: number; records: KafkaRecord[] }

interface Subject { subject: string; context: string; name: string; isDeleted: boolean }
interface SubjectVersion { subject: string; version: number }
interface SchemaReference extends SubjectVersion { name: string }
interface Schema {
  subject: string; schema: string; schemaType?: string; guid?: string; references?: SchemaReference[];
  metadata?: object; ruleSet?: object;
}
interface VersionSummary { version: number; id: number; guid?: string; schemaType?: string; ts?: number }
interface SchemaVersion extends Schema, VersionSummary {}

interface Broker { brokerId: number; host: string; port: number; rack: string | null; isFenced: boolean }
interface Partition {
  partitionIndex: number; leaderId: number; replicaNodes: number[]; isrNodes: number[]; offlineReplicas: number[];
}
interface Topic {
  errorCode: number; name: string; isInternal: boolean; partitions: Partition[]; topicAuthorizedOperations: number;
}
interface LogDir {
  errorCode: number; logDir: string; totalBytes: number; usableBytes: number;
  topics: { name: string; partitions: { partitionIndex: number; partitionSize: number }[] }[];
}
interface Config { name: string; value: string | null; configSource: number; isSensitive: boolean }
interface Voter { replicaId: number; logEndOffset: number; lastCaughtUpTimestamp: number }
interface ListedGroup { groupId: string; protocolType: string; groupState: string; groupType: string }
interface Member { memberId: string; clientId: string; clientHost: string }
interface Assigned { topicName: string; partitions: number[] }
interface ShareOffset {
  topic: string; partition: number; offset: number | null; lag: number | null; error: string | null;
  acquired: number | null; dead_letters_pending: number | null;
  oldest_holder: { member_id: string; offset: number; held_ms: number; delivery_count: number } | null;
}
interface Tasks { subtopologyId: string; partitions: number[] }
interface TaskAssignment { activeTasks: Tasks[]; standbyTasks: Tasks[] }
interface StreamsMember extends Member {
  processId: string; userEndpoint: { host: string; port: number } | null;
  assignment: TaskAssignment; targetAssignment: TaskAssignment;
}
interface Subtopology {
  subtopologyId: string; sourceTopics: string[]; repartitionSinkTopics: string[];
  repartitionSourceTopics: { name: string }[]; stateChangelogTopics: { name: string }[];
}
interface Transaction {
  errorCode: number; transactionalId: string; transactionState: string; transactionTimeoutMs: number;
  transactionStartTimeMs: number; producerId: number; producerEpoch: number;
  topics: { topic: string; partitions: number[] }[];
}
interface Acl { principal: string; host: string; operation: number; permissionType: number }
interface AclResource { resourceType: number; resourceName: string; patternType: number; acls: Acl[] }

/** The responses of Kafka's APIs, with the fields that the pages use. */
interface Responses {
  ApiVersions: { finalizedFeatures?: { name: string; maxVersionLevel: number }[] };
  DescribeCluster: { clusterId: string; brokers: Broker[]; clusterAuthorizedOperations: number };
  Metadata: { topics: Topic[] };
  DescribeLogDirs: { errorCode: number; results: LogDir[] };
  DescribeConfigs: { results: { errorCode: number; configs: Config[] }[] };
  DescribeQuorum: {
    errorCode: number;
    topics: { partitions: {
      leaderId: number; leaderEpoch: number; highWatermark: number; currentVoters: Voter[]; observers: Voter[];
    }[] }[];
  };
  ListOffsets: { topics: { name: string; partitions: { partitionIndex: number; errorCode: number; offset: number }[] }[] };
  FindCoordinator: { coordinators: { errorCode: number; nodeId: number }[] };
  ListGroups: { errorCode: number; groups: ListedGroup[] };
  DescribeGroups: {
    groups: {
      errorCode: number; groupId: string; groupState: string; protocolType: string; protocolData: string;
      members: (Member & { memberAssignment: string })[];
    }[];
  };
  ConsumerGroupDescribe: {
    groups: {
      errorCode: number; groupId: string; groupState: string; assignorName: string;
      members: (Member & { assignment: { topicPartitions: Assigned[] } })[];
    }[];
  };
  ShareGroupDescribe: Responses["ConsumerGroupDescribe"];
  StreamsGroupDescribe: {
    groups: {
      errorCode: number; errorMessage: string | null; groupId: string; groupState: string; assignorName: string | null;
      topology: { subtopologies: Subtopology[] | null } | null; members: StreamsMember[];
    }[];
  };
  OffsetFetch: {
    groups: {
      errorCode: number; groupId: string;
      topics: { name: string; partitions: { partitionIndex: number; committedOffset: number; errorCode: number }[] }[];
    }[];
  };
  ListTransactions: { errorCode: number; transactionStates: { transactionalId: string; producerId: number; transactionState: string }[] };
  DescribeTransactions: { transactionStates: Transaction[] };
  DescribeAcls: { errorCode: number; resources: AclResource[] };
}
