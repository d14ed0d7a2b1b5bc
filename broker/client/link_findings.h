/* broker/client/link_findings.h -- the kinds of findings that a cluster link reports.
 *
 * One row gives a kind its list in a round's report, in the image, in a description and its JSON,
 * in the plans and in `fluxmq status`.
 */
#ifndef FLUXMQ_BROKER_CLIENT_LINK_FINDINGS_H
#define FLUXMQ_BROKER_CLIENT_LINK_FINDINGS_H

enum link_finding_flag {
    /* A caller sees only the names that it may describe. */
    FINDING_OF_TOPICS = 1 << 0,
    FINDING_OF_GROUPS = 1 << 1,
    /* Y19: the findings stay until a round has checked them again, and the image holds them. */
    FINDING_STORED = 1 << 2,
    FINDING_IN_PLANS = 1 << 3,        /* of `link promote` and `link failover` */
    FINDING_NOTE = 1 << 4,            /* `fluxmq status` prints it */
    FINDING_PROBLEM = 1 << 5,         /* it also exits with 1, unless the finding is harmless */
    FINDING_ACKNOWLEDGEABLE = 1 << 6, /* `link acknowledge` removes it */
    FINDING_ON_DEMAND = 1 << 7,       /* only for a call with WantsRound, and not in the JSON */
};

/* X(name, flags, the heading of the list, the phrase before one finding) */
/* clang-format off */
#define LINK_FINDING_KINDS(X) \
    X(not_mirrored, FINDING_OF_TOPICS | FINDING_STORED | FINDING_IN_PLANS | FINDING_PROBLEM | \
      FINDING_ACKNOWLEDGEABLE, "These topics match, but are not mirrored:", "it is not mirrored") \
    X(partitions_not_mirrored, FINDING_OF_TOPICS | FINDING_STORED | FINDING_IN_PLANS | \
      FINDING_PROBLEM | FINDING_ACKNOWLEDGEABLE, \
      "These mirrors lack partitions of their source:", "it lacks partitions") \
    X(skipped, FINDING_OF_TOPICS | FINDING_IN_PLANS | FINDING_PROBLEM | FINDING_ACKNOWLEDGEABLE, \
      "These topics have skipped records:", "it has skipped records") \
    X(topic_warnings, FINDING_OF_TOPICS | FINDING_STORED | FINDING_IN_PLANS, \
      "These mirrors differ from their source:", "it differs from its source") \
    X(mirror_loops, FINDING_OF_TOPICS | FINDING_IN_PLANS | FINDING_PROBLEM, \
      "These topics are mirrors in both clusters:", "it is a mirror in both clusters") \
    X(not_compared, FINDING_OF_TOPICS | FINDING_IN_PLANS, \
      "These mirrors were compared with their source only in part:", "it was compared in part") \
    X(promotion_waits, FINDING_OF_TOPICS | FINDING_NOTE, \
      "The promotion waits for these topics:", "its promotion waits") \
    X(beyond_cut, FINDING_OF_TOPICS | FINDING_STORED | FINDING_IN_PLANS | FINDING_PROBLEM | \
      FINDING_ACKNOWLEDGEABLE, "The source has records that these promoted topics lack:", \
      "the source has records beyond the cut") \
    X(below_cut, FINDING_OF_TOPICS | FINDING_STORED | FINDING_IN_PLANS | FINDING_PROBLEM | \
      FINDING_ACKNOWLEDGEABLE, "The source of these promoted topics has lost records:", \
      "its source has lost records") \
    X(not_watched, FINDING_OF_TOPICS | FINDING_STORED, \
      "The link cannot see writes to the source of these promoted topics:", \
      "its source is not watched") \
    X(hidden_at_source, FINDING_OF_TOPICS | FINDING_PROBLEM, \
      "The source hides these promoted topics from the link:", "the source hides it") \
    X(unchecked, FINDING_OF_TOPICS | FINDING_ON_DEMAND, "", "") \
    X(source_writes, FINDING_OF_TOPICS | FINDING_ON_DEMAND, "", "") \
    X(start_offsets, FINDING_OF_TOPICS | FINDING_STORED | FINDING_IN_PLANS, \
      "These topics still have records that the source has deleted:", "it has deleted records") \
    X(starts_later, FINDING_OF_TOPICS | FINDING_STORED | FINDING_IN_PLANS, \
      "These mirrors lack old records that their source still has:", "it lacks old records") \
    X(offsets_waits, FINDING_OF_TOPICS, \
      "The group offsets wait for these topics:", "it delays the group offsets") \
    X(groups_held, FINDING_OF_GROUPS | FINDING_IN_PLANS, \
      "The offsets of these groups are held back:", "its offsets are held back") \
    X(groups_ahead, FINDING_OF_GROUPS | FINDING_IN_PLANS | FINDING_NOTE, \
      "These groups may skip records:", "the group may skip records") \
    X(groups_behind, FINDING_OF_GROUPS | FINDING_IN_PLANS, \
      "These groups do not take the source's later offsets:", "the group repeats records") \
    X(groups_not_followed, FINDING_OF_GROUPS | FINDING_IN_PLANS, \
      "These groups have offsets that the link does not update:", "its offsets are not updated") \
    X(groups_only_here, FINDING_OF_GROUPS | FINDING_STORED | FINDING_IN_PLANS, \
      "These groups have offsets that the source lacks:", "its offsets exist only here") \
    X(groups_without_output, FINDING_OF_GROUPS | FINDING_STORED | FINDING_IN_PLANS | FINDING_NOTE, \
      "These groups may skip input whose output is missing:", "the group's output may be missing") \
    X(share_groups_not_copied, FINDING_OF_GROUPS | FINDING_STORED | FINDING_IN_PLANS | \
      FINDING_NOTE, "These share groups are not ready to run here:", \
      "the share group is not ready to run here") \
    X(offsets_left_out, FINDING_OF_TOPICS | FINDING_STORED | FINDING_IN_PLANS, \
      "The group offsets do not wait for these topics:", "the group offsets do not wait") \
    X(deleted_here, FINDING_OF_TOPICS | FINDING_STORED | FINDING_IN_PLANS | FINDING_NOTE, \
      "These topics were deleted here, and are not mirrored again:", "it is not mirrored again") \
    X(topics_only_here, FINDING_OF_TOPICS | FINDING_STORED | FINDING_IN_PLANS | FINDING_NOTE, \
      "These topics exist here, but not at the source:", "it exists only here") \
    X(returned_topics, FINDING_OF_TOPICS | FINDING_STORED | FINDING_IN_PLANS, \
      "These topics were deleted here, and are mirrored again:", "it is mirrored again") \
    X(acls_only_here, FINDING_STORED | FINDING_IN_PLANS, \
      "These ACLs apply here, but not at the source:", "the ACL exists only here") \
    X(acls_not_copied, FINDING_STORED | FINDING_IN_PLANS, \
      "These ACLs are not copied as they are:", "the ACL is not copied") \
    X(missing_principals, 0, \
      "Copied ACLs name these users, which this cluster lacks:", "the user is missing here") \
    X(schemas_not_copied, FINDING_IN_PLANS, \
      "These schemas are not copied:", "schemas are not copied") \
    X(schema_notes, 0, \
      "The copied schemas differ from the source's:", "schemas differ from the source's")
/* clang-format on */

/* An older release marks no finding as harmless, but gives this same reason. */
#define LINK_FINDING_INTERNAL_NAME "Its name is that of an internal topic."

#define LINK_FINDING_INDEX(name, ...) LINK_FINDING_##name,
enum { LINK_FINDING_KINDS(LINK_FINDING_INDEX) LINK_FINDING_COUNT };

struct link_finding_kind {
    const char *name;
    unsigned flags;
    const char *heading, *phrase;
};

extern const struct link_finding_kind link_finding_kinds[LINK_FINDING_COUNT];

#endif
