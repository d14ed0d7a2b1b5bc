"""Checks that a named unit test catches each planted bug that the simulator does not.

    python3 tests/unit/mutants.py build/mutants

It builds the tests. Each must pass without its bug and fail with it. The exit code is 1 otherwise.
"""

import argparse
import os
import subprocess
import sys

KEPT_MODEL = "no_deleted_record_returns_and_no_last_copy_goes_unannounced"
TIER_MODEL = "only_the_owner_writes_and_a_claim_drops_no_record_unannounced"

# Number: (what is broken, test program, test).
MUTANTS = {
    39: ("a batch follows its marker", "marker_writer", "a_batch_does_not_follow_the_marker_of_its_transaction"),
    43: ("a producer with a due marker is forgotten", "log_txn", "a_producer_with_a_due_marker_does_not_expire"),
    44: ("a second batch passes the first", "marker_writer", "a_second_batch_does_not_pass_a_refused_first_one"),
    45: ("pending offsets expire", "fsm_txn", "a_group_with_only_pending_offsets_does_not_expire"),
    47: ("a rebalance overtakes an offset", "txn_requests", "a_rebalance_does_not_overtake_a_pending_offset"),
    48: ("a full disk refuses decisions", "txn_requests", "a_full_disk_refuses_no_decision"),
    65: ("an unanswered ISR proposal is forgotten", "partition", "an_unknown_outcome_stays_in_the_maximal_isr"),
    71: ("a report from before a restart counts", "fsm_removal", "a_report_from_before_a_restart_does_not_count"),
    74: ("an unclean election keeps the removal offset", "fsm_removal", "only_an_unclean_election_resets_it"),
    76: ("committed batches stay transactional", "cleaner_round", "committed_batches_stop_being_transactional"),
    77: ("records that are not synced supersede others", "cleaner_round", "a_round_syncs_what_it_relies_on"),
    78: ("aborted records enter the key map", "cleaner_round", "aborted_records_supersede_nothing"),
    79: ("the first batch of a leader epoch goes", "cleaner_round", "the_first_batch_of_each_epoch_stays"),
    80: ("a producer's last batches go", "cleaner_round", "a_retry_is_recognized_after_compaction"),
    81: ("position hints survive a swap", "cleaner_round", "no_position_of_the_old_file_is_used"),
    82: ("an index entry goes before its marker", "cleaner_round", "an_index_entry_stays_as_long_as_its_marker"),
    83: ("the input is not checked", "cleaner_fault", "a_damaged_batch_is_not_signed_again"),
    84: ("a swap ignores a truncation", "cleaner_fault", "a_swap_does_not_undo_a_truncation"),
    85: ("inputs go before the commit is synced", "cleaner_recovery", "power_may_fail_at_each_step_of_a_swap"),
    86: ("open transactions enter the key map", "cleaner_round", "an_open_transaction_limits_the_round"),
    87: ("a producer's last marker goes", "cleaner_round", "the_last_marker_of_a_producer_stays"),
    88: ("a swap ignores retention", "cleaner_fault", "a_round_goes_on_after_retention"),
    905: ("a transaction's end is not synced", "partition", "a_transaction_is_committed_once_the_isr_has_synced_it"),
    906: ("a snapshot is synced in vain", "log", "a_snapshot_whose_sync_has_failed_is_written_again"),
    907: ("a purge leaves damaged runs", "log_journal", "a_purge_erases_damaged_saved_runs"),
    908: ("one slow sync prolongs a stall", "partition_waits", "one_slow_sync_of_the_leader_prolongs_no_stall"),
    920: ("a checkpoint stores the durable end", "log_journal", "a_checkpoint_does_not_vouch_for_the_journal"),
    921: ("a pin follows the recovery point", "log_journal", "deleted_records_still_pin_their_frames"),
    922: ("a truncation precedes its release", "log_journal", "a_replay_revives_nothing_that_was_truncated"),
    923: ("a truncated log keeps its durable end", "log_journal", "a_replay_revives_nothing_that_was_truncated"),
    924: ("a run passes a running sync", "log_journal", "a_run_waits_for_the_sync_before_it"),
    925: ("a run enters an unsynced segment", "log_journal", "a_new_segment_is_synced_in_place"),
    926: ("the tail passes a pinned frame", "log_journal", "a_power_failure_loses_no_durable_record"),
    927: ("a frame of another journal counts", "log_journal", "a_frame_of_another_generation_is_ignored"),
    928: ("a replay is not synced", "log_journal", "the_journal_stays_until_its_replay_is_synced"),
    929: ("an offline log pins the journal", "log_journal", "an_offline_log_takes_its_runs_with_it"),
    971: ("an operator's factor grows again", "healing", "an_operators_factor_ends_the_growth"),
    235: ("a lost segment counts as a gap", "recovery_gaps", "a_copy_of_kafkas_log_ends_at_the_loss"),
    236: ("the cleaner blocks appends while it syncs", "log_locks", "appends_pass_the_cleaners_syncs"),
    351: ("a loaded partition stays cold", "fetch", "a_follower_loads_on_threads_of_its_own"),
    352: ("a name is not used after its deletion", "membership", "a_topic_made_anew_leaves_nothing_behind"),
    220: ("the first replica to return leads an unclean topic", "election", "after_a_restore_the_longest_log_leads"),
    221: ("a replica outside the ELR is not awaited", "election", "a_replica_that_stopped_cleanly_is_awaited"),
    222: ("a high counter ignores the clock", "recovered_ids", "counters_ahead_of_the_clock_still_follow_it"),
    223: ("schema ids ignore a backup's age", "recovered_ids",
          "restores_in_quick_succession_leave_room_for_many_schemas"),
    224: ("nodes forget lost schema ids", "recovered_ids", "a_node_reserves_the_blocks_of_lost_metadata"),
    225: ("an adoption raises no counter", "recovered_ids", "an_adoption_raises_the_counters"),
    226: ("no recovery follows a repair", "recovered_ids", "an_interrupted_repair_still_ends_in_a_recovery"),
    227: ("a returning log's epoch stays ahead", "election", "epochs_jump_over_a_log_of_another_recovery"),
    228: ("an added partition begins at epoch 0", "election", "a_partition_that_is_added_again_has_new_epochs"),
    237: ("a used-up quota is not a full disk", "log_rewrite", "a_refused_sync_is_a_full_disk"),
    238: ("a sync is repeated over lost pages", "log_rewrite", "dropped_pages_take_the_log_offline"),
    241: ("a stopped mirror resumes unproven", "link_verify", "records_that_may_be_the_only_copy_are_not_dropped"),
    356: ("an epoch begins during a blocked write", "replica_manager", "a_blocked_write_outlasts_its_leadership"),
    374: ("a member commits past a loss", "fsm_log_loss", "a_generation_from_before_the_loss_cannot_commit_past_it"),
    375: ("a log that may differ counts up to its end", "fsm_log_loss", "a_longer_log_that_may_differ_is_read_again"),
    376: ("pending offsets stay beyond the end", "fsm_log_loss", "offsets_of_an_open_transaction_go_back_too"),
    377: ("a leader appends before its report", "partition", "a_leader_takes_no_record_before_its_report"),
    378: ("a restore lowers epochs", "fsm_log_loss", "a_node_raises_the_epochs_above_those_that_it_knows"),
    379: ("a lost loss is ignored", "fsm_log_loss", "an_offset_from_a_backup_ends_with_the_backups_epochs"),
    400: ("an idle member keeps its bulk size", "share_pace", "an_expiry_sets_back_only_idle_or_stuck_members"),
    401: ("the pause of trials only grows", "share_pace", "outages_during_trials_do_not_add_up"),
    380: ("a group stays beyond the cut of a reversal", "link_shares", "a_reversal_moves_a_share_group_back"),
    381: ("a reversal keeps a share group's state", "link_shares", "a_reversal_moves_a_share_group_back"),
    382: ("a link replaces a share group's progress", "link_shares", "local_progress_is_never_replaced"),
    410: ("the last batch's epoch is believed", "log_stamp", "each_flipped_bit_is_corrected"),
    411: ("a damaged stamp is believed", "log_stamp", "a_damaged_stamp_changes_nothing"),
    412: ("stamps outlive a truncation", "log_stamp", "a_stamp_from_before_a_truncation_changes_nothing"),
    413: ("stamps outlive a deletion", "log_stamp", "a_stamp_of_a_deleted_replica_changes_nothing"),
    414: ("stamps outlive a start", "log_stamp", "a_stamp_from_before_a_start_changes_nothing"),
    470: ("a stale replica outlives a purge", "fsm_kept", "a_replica_that_missed_a_purge_is_void"),
    471: ("a purge misses a topic's earlier ids", "fsm_kept", "a_purge_reaches_every_earlier_id"),
    472: ("a restore elects a log that lacks planned records", "fsm_kept", "a_shorter_log_waits_for_a_fenced_broker"),
    640: ("the replicas of a late directory count as lost", "fsm_late", "a_replica_waits_in_the_elr_across_restarts"),
    641: ("a late directory is not judged", "fsm_late", "a_lost_page_cache_counts_at_the_arrival"),
    480: ("a patch needs no proof", "batch_patch", "erased_batches_need_a_later_batch_of_the_same_history"),
    481: ("a leader remembers a repaired replica's end", "fsm", "a_repaired_replica_returns_in_a_new_leader_epoch"),
    560: ("a deposed leader retires markers", "fsm_txn", "a_deposed_leader_retires_no_marker"),
    811: ("a commit ends a transaction that has lost its marker", "marker_writer",
          "the_next_commit_does_not_end_a_transaction_that_lost_its_marker"),
    660: ("a replacement fills its target", "plan_heal", "healing_fills_no_disk_and_evicts_no_last_copy_earlier"),
    661: ("a move ignores its target's runway", "plan_heal", "healing_fills_no_disk_and_evicts_no_last_copy_earlier"),
    720: ("a start does not finish a restore", "log_salvage", "a_crash_during_a_restore_keeps_the_start"),
    721: ("a restore's manifest hides later records", "log_salvage", "the_manifest_of_a_restore_hides_no_later_record"),
    722: ("a move does not mark its copy", "log_move", "a_single_replica_is_found_after_two_refused_renames"),
    723: ("a plan trusts entries without a leader's start", "kept_model", KEPT_MODEL),
    724: ("a plan ignores the reported start", "kept_model", KEPT_MODEL),
    725: ("a second restore forgets the first one's start", "kept_model", KEPT_MODEL),
    726: ("a restored topic expires out of a purge's reach", "kept_model", KEPT_MODEL),
    727: ("kept records of another history count as a copy", "kept_model", KEPT_MODEL),
    728: ("a stale replica's start hides new records", "kept_model", KEPT_MODEL),
    729: ("kept records of two histories are joined", "log_salvage", "kept_records_of_two_histories_share_no_entry"),
    730: ("a claim ignores the other cluster's gap", "tier_model", TIER_MODEL),
    731: ("a claim ignores a foreign head of a skipped generation", "tier_model", TIER_MODEL),
    732: ("a pass of many files counts as short", "log_move", "appends_do_not_wait_for_the_syncs_of_many_files"),
    733: ("a last pass has no limit of files", "log_move", "appends_do_not_wait_for_the_syncs_of_many_files"),
    734: ("a plan hides that the start is not known", "kept_model", KEPT_MODEL),
    735: ("a plan trusts the start of a doubtful entry", "kept_plan",
          "without_a_report_only_the_leader_knows_the_start"),
    736: ("a plan counts the offsets of an outdated replica", "kept_model", KEPT_MODEL),
    737: ("a plan counts the offsets of outdated records", "kept_model", KEPT_MODEL),
    738: ("a claim hides what it cannot check", "tier_model", TIER_MODEL),
    750: ("a late feature level adds no partition", "produce", "a_level_that_arrives_late_still_enrols"),
    751: ("a committed log restarts after DeleteRecords", "replica_fetcher",
          "a_committed_log_that_the_leader_has_deleted_stays"),
    752: ("the local retention keeps overtaking a follower", "replica_tier",
          "the_local_retention_waits_for_an_overtaken_follower"),
    753: ("tiered records come with an early end", "fetch", "a_restarted_leader_withholds_the_buckets_records_too"),
    754: ("another directory's work excuses a stall", "log_dir", "a_neighbours_work_excuses_no_overtaken_probe"),
    755: ("a decision's first part makes a classic group", "group_requests",
          "an_interrupted_decision_keeps_no_share_member_out"),
    756: ("the quorum's leader hands over to a stalled disk", "raft_slow_disk",
          "leader_stays_until_another_disk_works"),
    757: ("one slow sync causes a handover", "demotion", "an_early_probe_allows_no_handover"),
    758: ("a crash repeats an event", "journal", "a_crash_before_the_registration_repeats_no_event"),
    759: ("a restored log's start counts as stored", "log_salvage", "a_restored_log_keeps_its_start_in_a_crash"),
    760: ("deleted segments are synced", "recovery_sync", "a_long_sync_skips_the_segments_that_are_deleted_meanwhile"),
    762: ("a follower that has rejoined stays in doubt", "replica_manager",
          "a_follower_says_when_it_has_rejoined_after_an_unclean_election"),
    391: ("a running consumer goes on at the end of an earlier epoch", "rewind_model", "elections"),
    780: ("a leader writes markers and serves consumers before its report", "rewind_model", "added_partitions"),
    781: ("a claim ignores the losses that the backup knows", "rewind_model", "added_partitions"),
    782: ("a partition that is added again has no loss", "rewind_model", "added_partitions"),
    783: ("a late commit with an epoch of lost metadata is trusted", "rewind_model", "restores"),
    784: ("a held commit forgets the stored offset's epoch", "fsm_log_loss",
          "a_held_commit_keeps_the_epoch_of_the_stored_offset"),
    785: ("a commit since the recovery passes the base's epochs", "rewind_model", "claims"),
    786: ("an undone loss is forgotten", "rewind_model", "added_partitions"),
    787: ("a log that undoes a loss vouches for older epochs", "rewind_model", "twins"),
    788: ("a backup's offset trusts the high watermark", "rewind_model", "restores"),
    789: ("a claim trusts a log that has no report", "rewind_model", "twins"),
    790: ("a claim ignores lost records with the bucket's epochs", "rewind_model", "twins"),
    791: ("a consumer that outlives a recovery trusts the high watermark", "rewind_model", "restores"),
    792: ("a recent claim is merged", "fsm_log_loss", "a_recent_claim_is_not_merged"),
    793: ("a merged loss moves no late commit", "fsm_log_loss", "a_merged_loss_still_moves_a_late_commit"),
    794: ("a member's commit rises before the first report", "rewind_model", "added_partitions"),
    796: ("a recovery holds back the commits of members", "rewind_model", "claims"),
    797: ("a fetch of offsets excuses a commit beyond the log", "fsm_log_loss",
          "only_a_consumer_that_has_outlived_a_recovery_is_held"),
    798: ("a stale replica leads instead of an emptied one", "kept_model", KEPT_MODEL),
    800: ("any decision lifts a consumer group's hold", "group_consumer", "a_loss_recalls_all_partitions"),
    801: ("a KIP-848 member commits past a loss", "fsm_log_loss", "a_consumer_group_from_before_the_loss_is_held"),
    830: ("an ISR without a spare waits for records", "replica_fetcher", "a_needed_high_watermark_does_not_wait"),
    799: ("a start keeps an unfinished remake", "log_move", "an_unfinished_remake_blocks_no_move"),
    795: ("the local start hides the bucket's unknown part", "rewind_model", "added_partitions"),
    831: ("a deletion stores no start limit", "storage_life", "a_deletion_before_a_kill_is_no_loss"),
    832: ("a log's restart stores no start limit", "storage_life", "an_unfinished_restart_is_no_loss"),
    833: ("segments that are removed after a kill count as retention", "storage_life",
          "segments_removed_after_a_kill_are_lost"),
    932: ("a pattern's new topic is skipped", "group_positions",
          "a_subscription_gains_only_recent_topics_from_their_start"),
    936: ("a leader removes a fresh commit", "group_positions", "an_offset_goes_only_below_the_start_of_its_log"),
    937: ("an eviction takes all unused groups", "group_positions", "the_longest_unused_groups_are_evicted_first"),
    943: ("other records take a stored age", "log_age", "a_stored_age_does_not_pass_to_other_records"),
    834: ("a longer log that was passed over counts as compared", "fsm_log_loss",
          "an_election_that_passes_over_a_longer_log_is_lossy"),
    960: ("bytes are trusted for ever", "log_trust", "old_bytes_are_checked_although_they_look_warm"),
    961: ("the kernel's read-ahead is ignored", "log_trust", "a_load_ends_the_trust_in_what_it_reads_ahead"),
    962: ("a stream checks no CRC", "log_trust", "damage_in_a_response_reaches_no_later_one"),
    963: ("the epoch of a load's first batch is believed", "log_trust", "a_lower_epoch_is_found"),
    964: ("a load ignores evicted bytes after it", "log_trust", "a_load_ends_the_trust_in_what_it_reads_ahead"),
    965: ("cold bytes stay trusted", "log_trust", "a_cold_read_ends_the_trust_in_what_follows"),
    966: ("a closed segment stays trusted", "log_trust", "a_reopened_segment_is_not_trusted"),
    967: ("a truncation renews the trust", "log_trust", "a_truncation_renews_no_trust"),
    968: ("a damaged offset passes for a gap", "log_trust", "a_lower_offset_is_no_gap_before_trusted_bytes"),
}


def passes(program, test, mutant):
    environment = {**os.environ, "FLUXMQ_TEST": test, "FLUXMQ_MUTANT": str(mutant)}
    run = subprocess.run([program], env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                         errors="replace", timeout=300, check=False)
    return f"[       OK ] {test}\n" in run.stdout


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("build", help="a build directory of the preset `mutants`")
    build = parser.parse_args().build
    targets = sorted({f"{name}_test" for _, name, _ in MUTANTS.values()})
    subprocess.run(["cmake", "--build", build, "--target", *targets, "--", "--quiet"], check=True)
    missed = 0
    for mutant, (bug, name, test) in MUTANTS.items():
        program = os.path.join(build, f"{name}_test")
        caught = passes(program, test, 0) and not passes(program, test, mutant)
        missed += not caught
        print(f"M{mutant} {bug}: {'caught' if caught else 'NOT CAUGHT'} by {test}", flush=True)
    return 1 if missed else 0


if __name__ == "__main__":
    sys.exit(main())
