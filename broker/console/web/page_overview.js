// The cluster's health with the reasons of `fluxmq status`, and its traffic.

import {ApiError, call, FORBIDDEN, messageOf} from "./api.js";
import {describeCluster} from "./cluster.js";
import {badge, h, link, muted, notice, stack, tiles, update} from "./dom.js";
import {bytes, count, duration, nodeNames} from "./format.js";
import {numbers, Table} from "./table.js";
import {TrafficHistory} from "./traffic.js";
import {brokerState, hasChanged, isUncertain, isUnreachable, nodeBadge, view} from "./view.js";

const STATUS_MS = 4000;
const STATUS_LATE_MS = 4000;
const LONG_TRANSACTION_MS = 10000;
const REASONS_SHOWN = 6;

/** @param {Finding} f */
const place = (f) => f.topic === undefined ? f.directory : link(`${f.topic}-${f.partition}`, "topics", f.topic);

/** @param {Status["certificates"][0]} c */
function certificateReason(c) {
  const state = c.reload_failed ? "it has refused the changed certificate files, and its log says why"
    : c.expires_in_s <= 0 ? "its certificate or trust store has expired"
      : `its certificate or trust store expires in ${duration(c.expires_in_s * 1000)}`;
  return `node ${c.node}, listener ${c.listener}: ${state}`;
}

/** The most urgent first. @param {Status} s */
function reasons(s) {
  return [
    s.quorum.leader < 0 && "the quorum has no leader, as far as the nodes that respond know; topics, configs and " +
      "leaders can change only while a majority of the voters is running and connected",
    s.quorum.leader >= 0 && !s.quorum.current &&
      "no node that responded hears from the quorum's leader, so this page may be out of date",
    ...[...s.other_clusters, ...s.controllers, ...s.nodes, ...s.quorum.voters].map((f) => f.why),
    ...s.node_problems.filter((p) => p.needs_attention).map((p) => p.text),
    s.partitions_with_silent_leader > 0 &&
      `partitions whose leader does not respond: ${count(s.partitions_with_silent_leader)}`,
    s.healing && s.healing.unrepaired_replicas + s.healing.unrelieved_brokers > 0 &&
      "healing cannot repair everything, and the notes below say why",
    s.share_group_state?.why,
    ...s.disks.map((f) => [`node ${f.node}, `, place(f), `: ${f.why}`]),
    ...s.partitions.map((f) => [place(f), `: ${f.why}`]),
    ...s.salvage.map((f) => f.needs_attention
      ? `${f.why}; the cluster may no longer serve these records, so export and drop them with fluxmq salvage`
      : `${f.why}; these are replicas of a deleted topic or of unknown origin, and fluxmq salvage list shows them`),
    ...s.compaction.map((f) => [`node ${f.node}, `, place(f), `: ${f.why}`]),
    s.compaction_needs_upgrade && "compacted topics are not cleaned until fluxmq.version is raised",
    s.cleanup_paused && "log.cleanup.paused is true, so retention and compaction free no disk space",
    ...s.certificates.map(certificateReason),
    ...s.links.flatMap((l) => l.findings.map((f) =>
      ["link ", link(l.name, "links", l.name), f.topic === null ? "" : `, topic ${f.topic}`, `: ${f.why}`])),
    ...s.open_transactions.filter((t) => t.age_ms >= LONG_TRANSACTION_MS).map((t) =>
      ["transaction ", link(t.transactional_id, "transactions"), ` has been open for ${duration(t.age_ms)}`]),
  ].filter(Boolean).map((reason) => h("li", {}, reason));
}

/** @param {string} lead @param {{count: number, topics: string[]}} list */
function topicsNote(lead, {count: total, topics}) {
  const named = topics.slice(0, REASONS_SHOWN);
  return total > 0 && [lead, ...named.flatMap((t, i) => [i > 0 && ", ", link(t, "topics", t)]),
    total > named.length && ` and ${count(total - named.length)} more`];
}

/** What `fluxmq status` mentions although it is no fault. @param {Status} s */
function notes(s) {
  const resting = [...s.controllers, ...s.nodes].filter((n) => n.maintenance).map((n) => n.id);
  const all = [
    ...s.missing.map((part) => `missing from this report: ${part}`),
    ...s.node_problems.filter((p) => !p.needs_attention).map((p) => p.text),
    topicsNote("these topics have one replica, so one node that stops makes partitions unavailable: ",
      s.single_replica_topics),
    topicsNote("these topics acknowledge records before they are on disk, so a power failure can lose some: ",
      s.unsynced_topics),
    s.share_group_state?.note,
    ...(s.critical_racks?.racks ?? []).map((r) => `without rack ${r.rack}, ${r.why}: ${r.remedies.join("; ")}`),
    ...(s.healing?.summary ? [s.healing.summary, ...s.healing.notes] : []).map((text) => `healing: ${text}`),
    resting.length > 0 && `${nodeNames(resting)} ${resting.length > 1 ? "are" : "is"} in maintenance`,
  ].filter(Boolean);
  return all.length > 0 && notice("", h("h2", {}, "Notes"), h("ul", {}, all.map((note) => h("li", {}, note))));
}

/** The view may be newer than the report. @param {Status} s @param {boolean} showsAll */
function health(s, showsAll) {
  const isWell = s.well && !isUncertain();
  const isDown = Boolean(s.offline || s.under_min_isr || s.partitions_with_silent_leader) ||
    s.quorum.leader < 0 || s.stale;
  const all = reasons(s);
  const hidden = showsAll ? 0 : Math.max(0, all.length - REASONS_SHOWN);
  return notice(isWell ? "good" : isDown ? "bad" : "warn",
    h("h2", {}, isWell ? "All is well"
      : isDown ? "Parts of the cluster are unavailable" : "The cluster needs attention"),
    all.length > 0 && h("ul", {}, all.slice(0, all.length - hidden),
      hidden > 0 && h("li", {}, link("Show more reasons", "health"))));
}

/** @param {Status} s */
function totals(s) {
  const serving = s.nodes.filter((n) => n.serves && !isUnreachable(n.id)).length;
  const isStale = s.stale || view.stale || !s.quorum.current;
  /** The metadata does not count the partitions of a dead broker until it is fenced. @param {number | null} n */
  const affected = (n) => isStale || n === null ? "–"
    : !isUncertain() ? count(n) : n > 0 ? `at least ${count(n)}` : "–";
  return tiles([
    [isStale ? "Nodes responding" : "Nodes serving", `${serving} of ${s.nodes.length}`,
      serving < s.nodes.length ? "warn" : ""],
    ["Topics", count(s.topics)],
    ["Partitions", count(s.partition_count)],
    ["Offline", affected(s.offline), s.offline ? "bad" : ""],
    ["Under min ISR", affected(s.under_min_isr), s.under_min_isr ? "bad" : ""],
    ["Under-replicated", affected(s.under_replicated), s.under_replicated ? "warn" : ""],
    ["Being reassigned", count(isStale ? undefined : s.reassigning ?? undefined)],
  ]);
}

/** @returns {Table<HealingMove>} */
const movesTable = () => new Table("Moves of healing", "", [
  {title: "Partition", value: (m) => `${m.topic}-${m.partition}`,
    show: (m) => link(`${m.topic}-${m.partition}`, "topics", m.topic)},
  {title: "From", value: (m) => m.from.join(", ")},
  {title: "To", value: (m) => m.to.join(", ")},
  {title: "Reason", style: "wrap", value: (m) => m.why},
  numbers("Size", (m) => m.bytes, bytes),
  numbers("Copied", (m) => m.running ? m.copied_bytes : undefined, (n) => n === undefined ? "planned" : bytes(n)),
]);

/** @param {StatusNode | undefined} n */
function versionOf(n) {
  if (n === undefined || n.highest_level === null) return "unknown";
  return `${n.version ?? "an older release"}, up to level ${n.highest_level}`;
}

/** @param {boolean} showsAll whether every reason is listed @returns {Page} */
export function overviewPage(showsAll) {
  const history = new TrafficHistory();
  const name = h("p", {class: "muted subtitle"}), state = h("div", {class: "stack", role: "status"});
  const figures = stack(), charts = stack();
  /** @type {Status | undefined} */
  let status;
  let statusDueMs = 0, statusAskedAt = 0, statusReadAt = 0, statusView = view;
  /** @param {number | undefined} n */
  const rate = (n) => n === undefined ? "–" : `${bytes(n)}/s`;
  /** @param {Broker} b */
  const stateOf = (b) => brokerState(b) === "serving" &&
    status?.nodes.find((n) => n.id === b.brokerId)?.serves === false ? "away" : brokerState(b);
  /** @param {number} id */
  const leaderBadge = (id) => !view.stale && !isUnreachable(id) && status?.quorum.current &&
    status.quorum.leader === id && badge("quorum leader", "accent");
  /** Only the quorum knows whether a controller runs. @param {StatusNode} n */
  const controllerState = (n) => !n.serves ? "away" : view.stale || !status?.quorum.current ? "unknown" : "serving";
  /** @type {Table<Broker & {state: string}>} */
  const nodes = new Table("Nodes", "No node is registered.", [
    {title: "Node", value: (b) => b.brokerId, show: (b) => link(`node ${b.brokerId}`, "nodes", b.brokerId)},
    {title: "State", value: (b) => b.state, show: (b) => [nodeBadge(b.state), leaderBadge(b.brokerId)]},
    {title: "Address", value: (b) => `${b.host}:${b.port}`},
    {title: "Rack", value: (b) => b.rack ?? "", show: (b) => b.rack ?? muted("–")},
    {title: "Version", style: "wrap", value: (b) => versionOf(status?.nodes.find((n) => n.id === b.brokerId))},
    numbers("Records in", (b) => history.rates.get(b.brokerId)?.recordsIn,
      (n) => n === undefined ? "–" : `${count(n)}/s`),
    numbers("In", (b) => history.rates.get(b.brokerId)?.bytesIn, rate),
    numbers("Out", (b) => history.rates.get(b.brokerId)?.bytesOut, rate),
  ]);
  /** @type {Table<StatusNode>} */
  const controllers = new Table("Dedicated controllers", "", [
    {title: "Node", value: (n) => n.id, show: (n) => `node ${n.id}`},
    {title: "State", value: controllerState, show: (n) => [nodeBadge(controllerState(n)), leaderBadge(n.id)]},
    {title: "Version", value: (n) => versionOf(n)},
  ]);
  const moves = movesTable();
  controllers.element.hidden = moves.element.hidden = true;

  function showStatus() {
    if (status === undefined) return;
    const isLate = statusReadAt < statusAskedAt && Date.now() - statusAskedAt > STATUS_LATE_MS;
    update(state, health(status, showsAll), notes(status));
    update(figures, isLate && notice("warn", "The next health report is late, so this one may be out of date. " +
      `It was read ${duration(Date.now() - statusReadAt)} ago.`), totals(status));
    controllers.show(status.controllers);
    controllers.element.hidden = status.controllers.length === 0;
    moves.show(status.healing?.moves ?? []);
    moves.element.hidden = !status.healing?.moves.length;
  }

  /** @param {HTMLElement} why */
  function forgetStatus(why) {
    status = undefined;
    update(state, why);
    update(figures);
    controllers.element.hidden = moves.element.hidden = true;
  }

  /** It never throws. The charts do not wait for it, because it waits for every node that hangs. */
  async function loadStatus() {
    const began = performance.now();
    statusDueMs = Infinity;
    statusAskedAt = Date.now();
    statusView = view;
    try {
      status = /** @type {Status} */ (await call("status"));
      statusReadAt = statusAskedAt;
      showStatus();
    } catch (error) {
      const isDenied = error instanceof ApiError && error.status === FORBIDDEN;
      forgetStatus(notice(isDenied ? "" : "warn", !isDenied && "The cluster's health is unknown. ", messageOf(error)));
      if (isDenied) return; // it does not ask again, because each denial is a line in the audit log
    }
    statusDueMs = performance.now() + Math.max(STATUS_MS, performance.now() - began);
  }

  return {
    title: "Overview",
    parts: [name, state, figures, charts, nodes.element, controllers.element, moves.element],
    refreshMs: 1000,
    onFailure() {
      if (status !== undefined) forgetStatus(notice("warn", "The cluster's health is unknown."));
      history.interrupt();
      if (charts.hasChildNodes()) update(charts, history.charts());
      nodes.overwrite({state: "unknown"});
    },
    async load(problems) {
      const cluster = await describeCluster();
      update(name, `Cluster ${cluster.id}`);
      if (cluster.mayDescribe) {
        if (performance.now() >= statusDueMs || statusDueMs < Infinity && hasChanged(statusView)) void loadStatus();
        showStatus();
        await history.sample(problems, cluster.serving);
        update(charts, history.charts());
      } else {
        update(state, notice("", "Health and traffic need Describe on the cluster. You can see your own ",
          link("topics", "topics"), " and ", link("groups", "groups"), "."));
      }
      nodes.show(cluster.brokers.map((b) => ({...b, state: stateOf(b)})));
    },
  };
}
