"""Every kind of state that the archives hold."""

from tests.cluster.releases import copies, healing, logs, members, settings

PHASES = ("snapshot", "tail")  # where the Raft files have the state
# Salvage restarts nodes, so it comes first. The rest is then written by the processes that are killed.
KINDS = (copies.Salvage, logs.Topics, logs.Records, logs.Deleted, logs.Measured, logs.Copied, logs.Compacted,
         logs.Producers, logs.Transactions, members.Classic, members.Consumer, members.Exported, members.Share,
         members.Drops, members.Streams, copies.Link, copies.Queue, copies.Borrowed, copies.Tiered, settings.Brokers,
         settings.Users, settings.KeyStore, settings.Schemas, settings.Policy, settings.Events, settings.Maintenance,
         copies.Backup, healing.Move, healing.Cordon, logs.Backfilled)


def states(deployment, notes, phases=PHASES):
    return [kind(deployment, phase, notes) for phase in phases for kind in KINDS if kind.level <= deployment.level]
