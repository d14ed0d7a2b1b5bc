"""What `./dev test --quick` runs: the unit tests, and a few cluster tests of each main feature.

These tests need only the release build, these packages, and the Python clients. Together they must take less than five
minutes on two cores. `./dev test --rest` runs the other tests of the gate.
"""

PACKAGES = ("kcat", "openssl", "librdkafka-dev", "python3-venv", "libfaketime", "iproute2", "jq")

FEATURES = {
    "unit tests": "c_programs::test_release_build",
    "records and exactly-once": "clients/matrix::test_records_and_transactions[quick] "
                                "transactions/partitions::test_three_nodes transactions/coordinator::test_failover",
    "groups": "clients/matrix::test_groups[quick] group_protocols::test_a_member_owns_a_partition_until_it_releases_it",
    "failover and kill -9": "jepsen/suites::test_quick operations/rolling::test_raw_client[untimed] "
                            "operations/admin_commands::test_leader_dies",
    "compaction": "faults/compaction::test_kills[short]",
    "TLS, SASL and ACLs": "clients/secure::test_every_client_in_every_way[quick] security/acls::test_three_nodes "
                          "security/acl_matrix::test_every_api_responds_as_kafka_does",
    "share and streams groups": "share/delivery::test_delivery streams/members::test_members",
    "schemas": "schemas/validation::test_librdkafka_goes_on_and_the_debug_log_has_the_reason",
    "tiered storage": "tier/fetch::test_tiered_records_come_like_local_ones",
    "links": "links/promote::test_exit_code_0_means_every_record",
    "recovery": "operations/undo::test_a_deleted_topic_comes_back_whole operations/healing::test_healing "
                "disks/repair::test_a_replica_is_patched_while_its_node_runs[leader] operations/backup::test_single",
    "status and the console": "operations/status::test_three_nodes console/api::test_without_login",
    "the lab": "lab/verdict::test_transactions",
    "the releases' data": "released_data::test_opens[a896a167-killed] released_data::test_opens[cde9b62-clean]",
}
NAMES = [name for names in FEATURES.values() for name in names.split()]
