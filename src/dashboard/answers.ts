/** The response types of the routes below /ui/api, shared by the node and the web page. Imports nothing. */
import type { SiteVerdict } from './site-verdicts.ts';

export interface IssueObjectName {
  kind: string;
  namespace?: string;
  name: string;
}

export interface IssueEvidence {
  atMs: number;
  text: string;
}

/**
 * A diagnosis: one cause, named by the object at fault. A workload stands for its Pods. The kind `Alert` is a firing
 * alert about no object.
 */
export interface ObjectIssue extends IssueObjectName {
  /** 'bad' needs attention; 'wait' may resolve by itself. */
  severity: 'bad' | 'wait';
  /** The state as Kubernetes names it, such as CrashLoopBackOff or Unschedulable. */
  state: string;
  /** The reason, in one sentence. */
  reason: string;
  /** Set if `reason` quotes a program, an engine, a probe or a registry: the same without that. */
  reasonWithoutOutput?: string;
  /** For a problem that a node reports itself: the failing part. */
  part?: string;
  /** The number of affected Pods, if the object owns Pods. */
  pods?: number;
  sinceMs: number;
  /** Set if nothing records when it began. `sinceMs` is then the object's creation. */
  isAgeUnknown?: true;
  /** What helps, with commands in backticks. It never quotes foreign text. */
  remedy?: string;
  evidence?: IssueEvidence[];
  /** The last lines of the container's log, if the user may read it. */
  lines?: readonly string[];
  isAlert?: true;
  /** Set if a few requests are all that shows it. No message is sent for it. */
  isUnconfirmed?: true;
  /** The sites that are down for this cause. Set only in the diagnoses of all objects. */
  outages?: SiteOutage[];
  /** Set for a node that was drained before it went away. */
  isPlanned?: true;
  /** Every object that the cause breaks, including the one at fault. */
  affects: IssueObjectName[];
}

/** A rule of a site whose visitors fail. */
export interface SiteOutage {
  site: IssueObjectName;
  host: string;
  path: string;
  /** Completes "Visitors …": `get error 502`. */
  seen: string;
  /** How long the nodes have seen it down; 0 if only visits show it, and it has never worked. */
  downtimeMs: number;
  /** What shows it: the objects by themselves, the cluster's visits, or only the requests of visitors. */
  seenBy: 'objects' | 'visits' | 'visitors';
  /** Set if the verdict is `partly`. */
  isPartial?: true;
  /** The cause as this rule shows it. The issue has the words of only one of its sites. */
  cause?: Pick<ObjectIssue, 'reason' | 'reasonWithoutOutput' | 'remedy'>;
}

/** A request that the cluster has made to its own site. */
export interface SiteVisit {
  atMs: number;
  verdict: 'page' | 'answer' | 'guarded' | 'failed' | 'skipped';
  durationMs: number;
  text: string;
  /** As in `SiteRule`. */
  deadAddresses?: string[];
}

export interface DiagnosesResponse {
  atMs: number;
  /** The most severe first. */
  diagnoses: ObjectIssue[];
  /** The resources that this user may not list in the namespace that was asked for, or in all of them. */
  hidden: string[];
  /** What did not respond, such as `the proxy of n2`. There may be problems that only it knows. */
  unobserved: string[];
  /** With `?observations`, for administrators: what the nodes reported, so that the diagnosis can be repeated. */
  observations?: unknown;
}

/** One rule of an Ingress or route, with what the proxies have answered since it last changed. */
export interface SiteRule {
  host: string;
  path: string;
  isTls: boolean;
  /** The last answers, the newest first; empty if there was no request yet. */
  recent: { status: number; atMs: number }[];
  /** The last request for each error status. */
  errors: { status: number; atMs: number; path: string; why?: string }[];
  /** Earlier releases do not send it. */
  verdict?: SiteVerdict;
  /** The verdict in short: `down` includes `partly`, and `unseen` is an `unknown` in which no request has failed. */
  standing?: 'up' | 'down' | 'unseen' | 'unknown';
  outage?: Pick<SiteOutage, 'seen' | 'downtimeMs' | 'seenBy' | 'isPartial'>;
  visit?: SiteVisit;
  /** The sites' address, if the rule is served there. */
  siteAddress?: string;
  /** Set if the other servers have tried that address, and have never connected. */
  isSiteAddressUnconfirmed?: true;
  /** Its addresses that no machine serves. Visits do not pass through an address, so they may work all the same. */
  deadAddresses?: string[];
}

export interface SiteCertificate {
  secret: string;
  dnsNames: readonly string[];
  notAfterMs: number;
}

export interface SiteSummary {
  rules: SiteRule[];
  certificates: SiteCertificate[];
}

/** A receiver of `kontiki notify`, without its URL. */
export interface ReceiverView {
  name: string;
  type: string;
  namespace?: string | undefined;
  logs?: boolean | undefined;
  place: string;
  /** After a test: why it failed. */
  refusal?: string | undefined;
}

export interface NotificationsView {
  receivers: ReceiverView[];
  silences: { until: string; namespace?: string | undefined }[];
  delaySeconds: number;
  clusterName?: string | undefined;
  dashboardUrl?: string | undefined;
}

/** A problem that has lasted long enough for a message. */
export interface IncidentView {
  headline: string;
  cause: string;
  /** The fragment of the page for the object at fault. */
  view: string;
  beganMs: number;
  endedMs?: number;
  /** For each receiver that it concerns: the last message that was accepted there, if any was. */
  deliveries: { to: string; sent?: 'beginning' | 'end'; atMs?: number }[];
}

export interface RecentClusterChange {
  atMs: number;
  kind: string;
  namespace?: string;
  name: string;
  /** The description of a recent change, shown after the object's name: "got version 3: nginx:1.27". */
  what: string;
}

/** CPU in millicores, memory in bytes, and the number of Pods. */
export interface ResourceTotals {
  cpu: number;
  memory: number;
  pods: number;
}

export interface NodeCapacityUsage {
  name: string;
  isReady: boolean;
  isCordoned: boolean;
  has: ResourceTotals;
  /** The sum of the requests of the node's Pods. */
  taken: ResourceTotals;
}

/** One namespace. `sites` and `data` may be shorter than their counts. */
export interface ApplicationSummary {
  namespace: string;
  sites: { kind: string; name: string; host?: string; visit?: SiteVisit; verdict?: SiteVerdict }[];
  siteCount: number;
  pods: { ready: number; all: number };
  /** `copies` counts those that are in sync, if that is known. A number in `backup` is the time of the last good one. */
  data: { name: string; copies?: number; backup: number | 'none' | 'gone' | 'not needed' | 'unknown' }[];
  claimCount: number;
  /** Whether a receiver of `kontiki notify` gets its problems. */
  notified: 'yes' | 'silenced' | 'nobody' | 'unknown';
}

/** What would become of a node's Pods if it failed now. Those of DaemonSets are not counted. */
export interface NodeLossEffect {
  node: string;
  pods: number;
  stuckPods: number;
  /** The addresses of sites that would die with it, and those that would move. Earlier releases do not send them. */
  addresses?: { dying: string[]; moving: string[] };
  /** The first workloads with a Pod that would not start elsewhere. `hasOthers`: it has a ready Pod on another node. */
  stuck: (IssueObjectName & { why: string; hasOthers: boolean })[];
}

export interface OverviewResponse {
  /** Earlier releases send neither. */
  applications?: ApplicationSummary[];
  moreApplications?: number;
  atMs: number;
  /** Current issues, the most severe first. A workload with many failing Pods is listed once. */
  troubles: ObjectIssue[];
  /** How many more there are than `troubles` has, and what did not respond. Earlier releases send neither. */
  moreTroubles?: number;
  unobserved?: string[];
  /** The changes of the last hour, the newest first. */
  changes: RecentClusterChange[];
  /** Present only if the user may list all nodes and Pods. */
  room?: NodeCapacityUsage[];
  counts: { pods: number; running: number; nodes: number; workloads: number };
  /** The resources that this user may not list in all namespaces. */
  hidden: string[];
}

export interface ObjectSearchResult {
  group: string;
  version: string;
  resource: string;
  kind: string;
  namespace?: string;
  name: string;
}

/** The port and single-use path at which a browser can open a forwarded port of a Pod. */
export interface PortForwardTicket {
  port: number;
  path: string;
}

/** The objects that are deleted together with an object. */
export interface DeletePreview {
  kinds: { kind: string; count: number; names: string[] }[];
  /** Set if the result may be incomplete, because the user may not list some kinds. */
  isInPart?: true;
}

/** The part of a node's status that the page shows. */
export interface MemberStatus {
  name: string;
  version: string;
  ready: boolean;
  unready?: string;
  replica: {
    self: string;
    role: string;
    term: number;
    leader: string | undefined;
    commitIndex: number;
    appliedIndex: number;
    voters: string[];
    learners: string[];
    progress: Record<string, { matchIndex: number; caughtUp: boolean; lastContactMs: number }>;
    alarms: string[];
    electionMs: number;
    slowestSyncMs?: number;
  };
  peers: { name: string; connected: boolean; rttMs?: number }[];
  apis: Record<string, string>;
  decisions: { atMs: number; reason: string }[];
  zones: Record<string, string>;
}

/** The state of the cluster as its leader sees it. */
export interface MembersResponse {
  by: string;
  nodes: MemberStatus[];
  /** For each member that reported no status, the reason, keyed by member name. */
  silent: Record<string, string>;
  /** The failures that the cluster survives; null if there is no leader. */
  survival: string | null;
  /** For each member, the failures that the cluster would still survive after losing that member. */
  ifLost?: Record<string, string>;
  /** The voters whose loss would leave a quorum. Absent without a leader, or with one of an earlier release. */
  dispensable?: string[];
}

/** The revisions at which lists can still be read (`resourceVersionMatch=Exact`), for the dashboard's 'Time' page. */
export interface ReadableRevisionsResponse {
  /** The current time on the node's clock, which all times in this response use. */
  nowMs: number;
  /**
   * Revisions with their times, the oldest first. Each revision was current from its time until the time of the next
   * entry.
   */
  moments: { atMs: number; revision: number }[];
}

/**
 * A changed field. A missing `from` or `to` means that the field was added or removed; if both are missing, its values
 * were not recorded.
 */
export interface ChangedField {
  path: string;
  from?: string;
  to?: string;
}

/** An object that differs between two points in time. */
export interface ChangedObject extends ObjectSearchResult {
  what: 'made' | 'deleted' | 'changed' | 'made anew';
  firstMs: number;
  lastMs: number;
  /** The first few changed fields; `more` counts the remaining ones. */
  fields: ChangedField[];
  more: number;
  /** True if only the object's status changed. */
  isStatus: boolean;
  /** True if another object created this object, as a Deployment creates its Pods. */
  isOwned: boolean;
  /** The reason why the object's content was not recorded. */
  unkept?: string;
}

/** The differences in the cluster between two points in time. */
export interface HistoryDiffResponse {
  fromMs: number;
  /** True if the history does not reach back to the requested time; `fromMs` is then the start of the history. */
  isShort?: boolean;
  untilMs: number;
  /** The start of the recorded history. Objects can be read as of any later time. */
  sinceMs: number;
  /** The changed objects, with changes made by users first. */
  changed: ChangedObject[];
  /** The number of objects that were both created and deleted within the interval. */
  passed: number;
  isCut: boolean;
}

/** Another cluster that the page can show. */
export interface DashboardRemoteCluster {
  name: string;
  /** How the cluster is reached: as a member of the same federation, or through a kubeconfig stored in this cluster. */
  by: 'federation' | 'kubeconfig';
}

/** A Helm repository that an administrator has configured, with the versions that it offers of one chart. */
export interface ChartRepository {
  name: string;
  url: string;
  versions: { version: string; appVersion?: string }[];
  /** The reason why the repository's chart versions could not be listed. */
  problem?: string;
}
