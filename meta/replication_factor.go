package meta

// ReplicationFactor is the number of voters of a shard, unless the setting placement.replicas has a value.
const ReplicationFactor = 3
