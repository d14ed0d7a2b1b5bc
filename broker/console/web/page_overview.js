// The cluster's health with the reasons of `fluxmq status`, and its traffic.

import {ApiError, call, FORBIDDEN, messageOf} from "./api.js";
import {describeCluster} from "./cluster.js";
import {badge, h, link, muted, notice, stack, tiles, update} from "./dom.js";
import {bytes, count, duration} from "./format.js";
import {numbers, Table} from "./table.js";
import {TrafficHistory} from "./traffic.js";

const STATUS_MS = 4000;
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
    s.quorum.leader < 0 && "the quorum has no leader, so topics, configs and leaders cannot change until a majority " +
      "of the voters is running; the rest of this page may be out of date",
    s.quorum.leader >= 0 && !s.quorum.current &&
      "no node that responded hears from the quorum's leader, so this page may be out of date",
    ...[...s.other_clusters, ...s.controllers, ...s.nodes, ...s.quorum.voters].map((f) => f.why),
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

/** @param {Status} s @param {boolean} showsAll */
function health(s, showsAll) {
  const isDown = s.offline + s.under_min_isr > 0 || s.quorum.leader < 0;
  const all = reasons(s);
  const hidden = showsAll ? 0 : Math.max(0, all.length - REASONS_SHOWN);
  return notice(s.well ? "good" : isDown ? "bad" : "warn",
    h("h2", {}, s.well ? "All is well"
      : isDown ? "Parts of the cluster are unavailable" : "The cluster needs attention"),
    all.length > 0 && h("ul", {}, all.slice(0, all.length - hidden),
      hidden > 0 && h("li", {}, link("Show more reasons", "health"))));
}

/** @param {Status} s */
function totals(s) {
  const serving = s.nodes.filter((n) => n.serves).length;
  return tiles([
    ["Nodes serving", `${serving} of ${s.nodes.length}`, serving < s.nodes.length ? "warn" : ""],
    ["Topics", count(s.topics)],
    ["Partitions", count(s.partition_count)],
    ["Offline", count(s.offline), s.offline > 0 ? "bad" : ""],
    ["Under min ISR", count(s.under_min_isr), s.under_min_isr > 0 ? "bad" : ""],
    ["Under-replicated", count(s.under_replicated), s.under_replicated > 0 ? "warn" : ""],
    ["Being reassigned", count(s.reassigning)],
  ]);
}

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
  let statusDueMs = 0;
  /** @param {number | undefined} n */
  const rate = (n) => n === undefined ? "–" : `${bytes(n)}/s`;
  /** @param {Broker} b */
  const stateOf = (b) => b.isFenced ? "fenced"
    : status?.nodes.find((n) => n.id === b.brokerId)?.serves === false ? "away" : "serving";
  /** @type {Table<Broker>} */
  const nodes = new Table("Nodes", "No node is registered.", [
    {title: "Node", value: (b) => b.brokerId, show: (b) => link(`node ${b.brokerId}`, "nodes", b.brokerId)},
    {title: "State", value: stateOf, show: (b) => [badge(stateOf(b), stateOf(b) === "serving" ? "good" : "bad"),
      status?.quorum.leader === b.brokerId && badge("quorum leader", "accent")]},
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
    {title: "Version", value: (n) => versionOf(n)},
  ]);
  controllers.element.hidden = true;

  /** It never throws. The charts do not wait for it, because it waits for every node that hangs. */
  async function loadStatus() {
    const began = performance.now();
    statusDueMs = Infinity;
    try {
      status = /** @type {Status} */ (await call("status"));
      update(state, health(status, showsAll));
      update(figures, totals(status));
      controllers.show(status.controllers);
      controllers.element.hidden = status.controllers.length === 0;
    } catch (error) {
      const isDenied = error instanceof ApiError && error.status === FORBIDDEN;
      status = undefined;
      update(state, notice(isDenied ? "" : "warn",
        !isDenied && "The cluster's health is unknown. ", messageOf(error)));
      update(figures);
      if (isDenied) return; // it does not ask again, because each denial is a line in the audit log
    }
    statusDueMs = performance.now() + Math.max(STATUS_MS, performance.now() - began);
  }

  return {
    title: "Overview",
    parts: [name, state, figures, charts, nodes.element, controllers.element],
    refreshMs: 1000,
    async load(problems) {
      const cluster = await describeCluster();
      update(name, `Cluster ${cluster.id}`);
      if (cluster.mayDescribe) {
        if (performance.now() >= statusDueMs) void loadStatus();
        await history.sample(problems, cluster.serving);
        update(charts, history.charts());
      } else {
        update(state, notice("", "Health and traffic need Describe on the cluster. You can see your own ",
          link("topics", "topics"), " and ", link("groups", "groups"), "."));
      }
      nodes.show(cluster.brokers);
    },
  };
}
