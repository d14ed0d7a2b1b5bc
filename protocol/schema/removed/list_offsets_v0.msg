# Version 0 of ListOffsets, which Kafka 4.0 removed (KIP-896). Burrow 1.2 sends it to every broker.

data ListOffsetsV0Request 0
    ReplicaId               int32        0+
    Topics                  []Topic      0+
        Name                string       0+
        Partitions          []Partition  0+
            PartitionIndex  int32        0+
            Timestamp       int64        0+
            MaxNumOffsets   int32        0+

data ListOffsetsV0Response 0
    Topics                  []Topic      0+
        Name                string       0+
        Partitions          []Partition  0+
            PartitionIndex  int32        0+
            ErrorCode       int16        0+
            Offsets         []int64      0+
