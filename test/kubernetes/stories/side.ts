/** One cluster's side of a scenario: its objects, their history, and a view of them without random names and times. */
import type { Cluster, Listener, Seen } from './cluster.ts';
import { hasTrueCondition, isObservedPodFinished, SimulatedNodes } from './nodes.ts';

/** The objects that every namespace has. They are hidden unless a scenario lists them in `shows`. */
const USUAL = /^(ServiceAccount\/default|ConfigMap\/kube-root-ca.crt)$/;
const DROPPED = new Set(
  'apiVersion uid resourceVersion managedFields creationTimestamp generation clusterIP clusterIPs containerStatuses initContainerStatuses'.split(
    ' ',
  ),
);
const UNORDERED = new Set('endpoints subsets addresses notReadyAddresses ports taints tolerations'.split(' '));

export interface ViewOptions {
  /** Whether the scenario runs alone. Only then are the scheduler's messages compared, because they count all nodes. */
  alone?: boolean;
  /** A node label. If set, only the number of Pods per label value is compared, not the node of each Pod. */
  anyNode?: string;
  /** Kinds that are not compared. */
  hides?: string[];
  shows?: string[];
  /** Whether this side is never compared, so that its changes and history need not be tracked. */
  isUnobserved?: boolean;
}

/** The history of the Pods since the last comparison. */
interface History {
  mostPods: number;
  mostWithTerminating: number;
  fewestReady: number;
  /** '+name' for each creation, '-name' for each deletion. */
  order: string[];
}
export type Measure = keyof History;
export type View = Record<string, unknown>;

const emptyHistory = (): History => ({ mostPods: 0, mostWithTerminating: 0, fewestReady: Infinity, order: [] });

export class Side {
  readonly cluster: Cluster;
  readonly nodes: SimulatedNodes;
  /** The uid of each object, including deleted ones, keyed by 'Kind/name'. */
  readonly uids = new Map<string, string>();
  changedAtMs: number;
  /** The outcomes of the scenario's requests since the last comparison. */
  answers: Record<string, string> = {};
  readonly #namespace: string;
  readonly #options: ViewOptions;
  readonly #aliases = new Map<string, string>();
  readonly #events = new Map<string, Seen>();
  readonly #pods = new Map<string, Seen>();
  /** The last view of each object. A write that leaves the view unchanged does not count as a change. */
  readonly #texts = new Map<string, string>();
  #history = emptyHistory();
  readonly #listener: Listener = (object, isGone) => {
    if (this.#owns(object)) this.#see(object, isGone);
  };

  constructor(cluster: Cluster, namespace: string, options: ViewOptions) {
    this.cluster = cluster;
    this.nodes = new SimulatedNodes(cluster);
    this.changedAtMs = cluster.time.nowMs();
    this.#namespace = namespace;
    this.#options = options;
    this.forget();
    cluster.listeners.add(this.#listener);
  }

  stop(): void {
    this.nodes.stop();
    this.cluster.listeners.delete(this.#listener);
  }

  objects(): Seen[] {
    return [...this.cluster.objects.values()].filter((object) => object.kind !== 'Event' && this.#owns(object));
  }

  /** Resets the request outcomes and the Pod history. */
  forget(): void {
    this.answers = {};
    this.#history = emptyHistory();
    this.#count();
  }

  view(measures: Measure[] = []): View {
    const { shows = [], hides = [], anyNode } = this.#options;
    const keyOf = ({ kind, metadata }: Seen) => this.#text(`${kind}/${metadata.name}`);
    const shown = this.objects().filter(({ kind }) => !hides.includes(kind));
    const view: View = { answers: this.#plain(this.answers) };
    for (const [key, all] of Map.groupBy(shown, keyOf)) {
      if (USUAL.test(key) && !shows.includes(key)) continue;
      const plain = sorted(all.map((object) => this.#plain(object, '', object)));
      view[key] = { count: all.length, ...Object.fromEntries(plain.map((object, at) => [`#${at}`, object])) };
    }
    for (const name of measures) view[name] = this.#text(String(this.#history[name]));
    if (anyNode !== undefined) view['podsPerDomain'] = this.#podsPer(anyNode);
    return view;
  }

  /** Returns a map from 'Kind/name Type Reason' to one message of that Event. */
  events(): View {
    const entry = ({ involvedObject, type, reason, message = '' }: Seen) => [
      this.#text(`${involvedObject?.kind}/${involvedObject?.name} ${type} ${reason}`),
      this.#text(message),
    ];
    return Object.fromEntries([...this.#events.values()].map(entry)) as View;
  }

  #owns({ metadata, involvedObject, spec }: Seen): boolean {
    const { namespace, name } = involvedObject ?? metadata;
    return (namespace || spec?.nodeName || name || '').includes(this.#namespace);
  }

  #see(object: Seen, isGone: boolean): void {
    const { kind, metadata } = object;
    if (kind === 'Event') return void this.#events.set(metadata.uid, object);
    this.uids.set(`${kind}/${metadata.name}`, metadata.uid);
    this.#learnNames(object);
    if (this.#options.isUnobserved) return;
    const text = isGone ? 'gone' : JSON.stringify(this.#plain(object, '', object));
    if (this.#texts.get(metadata.uid) !== text) this.changedAtMs = this.cluster.time.nowMs();
    this.#texts.set(metadata.uid, text);
    if (kind !== 'Pod') return;
    const before = this.#pods.get(metadata.uid);
    if (before === undefined) this.#history.order.push(`+${metadata.name}`);
    if ((isGone || metadata.deletionTimestamp) && !before?.metadata.deletionTimestamp)
      this.#history.order.push(`-${metadata.name}`);
    if (isGone) this.#pods.delete(metadata.uid);
    else this.#pods.set(metadata.uid, object);
    this.#count();
  }

  /**
   * Assigns aliases: hashes and times in names are numbered in order of appearance, and random suffixes become a star.
   */
  #learnNames({ kind, metadata: { name, generateName, labels = {}, ownerReferences = [] } }: Seen): void {
    const numbered = (text: string | undefined, word: string) => {
      if (!text || this.#aliases.has(text)) return;
      const count = [...this.#aliases.values()].filter((alias) => alias.startsWith(`<${word}`)).length;
      this.#aliases.set(text, `<${word}${count + 1}>`);
    };
    if (kind === 'ReplicaSet') numbered(labels['pod-template-hash'], 'hash');
    if (kind === 'ControllerRevision') numbered(name.split('-').at(-1), 'hash');
    if (kind === 'Job' && ownerReferences[0]?.kind === 'CronJob') numbered(/\d{8}$/.exec(name)?.[0], 'minute');
    if (generateName && name.length === Math.min(generateName.length, 58) + 5)
      this.#aliases.set(name, `${name.slice(0, -5)}*`);
  }

  #count(): void {
    const running = [...this.#pods.values()].filter((pod) => !isObservedPodFinished(pod));
    const staying = running.filter((pod) => !pod.metadata.deletionTimestamp);
    const history = this.#history;
    history.mostPods = Math.max(history.mostPods, staying.length);
    history.mostWithTerminating = Math.max(history.mostWithTerminating, running.length);
    history.fewestReady = Math.min(history.fewestReady, staying.filter((pod) => hasTrueCondition(pod, 'Ready')).length);
  }

  /** Returns the number of Pods per value of a node label, smallest first. */
  #podsPer(label: string): string {
    const nodes = this.objects().filter(({ kind }) => kind === 'Node');
    const domains = Map.groupBy(nodes, ({ metadata }) => metadata.labels?.[label]);
    const countIn = (domain: Seen[]) =>
      [...this.#pods.values()].filter((pod) => domain.some(({ metadata }) => pod.spec?.nodeName === metadata.name))
        .length;
    return String([...domains.values()].map(countIn).toSorted((a, b) => a - b));
  }

  #plain(value: unknown, key = '', object?: Seen): unknown {
    if (key === 'observedGeneration') return value === object?.metadata.generation ? 'current' : 'behind';
    if (typeof value === 'string') return this.#text(value);
    if (value === null || typeof value !== 'object') return value ?? undefined;
    if (Array.isArray(value)) {
      const items = value.map((item) => this.#plain(item, '', object));
      if (items.length === 0) return undefined;
      if (key !== 'conditions') return UNORDERED.has(key) ? sorted(items) : items;
      const conditions = items as { type: string }[];
      const order = object?.kind === 'Job' ? { order: String(conditions.map(({ type }) => type)) } : {};
      return { ...order, ...Object.fromEntries(conditions.map((item) => [item.type, item])) };
    }
    const kept = Object.entries(value)
      .filter(([name]) => !DROPPED.has(name))
      .toSorted(([a], [b]) => (a < b ? -1 : 1))
      .map(([name, item]) => [this.#text(name), this.#plain(item, name, object)])
      .filter(([, item]) => item !== undefined);
    return kept.length === 0 ? undefined : Object.fromEntries(kept);
  }

  #text(text: string): string {
    // Most texts are single words, with nothing to replace.
    if (text.length < 20 && /^[a-zA-Z]*$/.test(text) && !this.#aliases.has(text) && text !== this.#namespace)
      return text;
    if (/^(-----BEGIN|LS0tLS1CRUdJTi|ZXlK)/.test(text)) return '<certificate or token>';
    if (text === btoa(this.#namespace)) return '<namespace>';
    if (!this.#options.alone && /^0\/\d+ nodes are available/.test(text)) return '0/N nodes are available';
    const longestFirst = [...this.#aliases]
      .filter(([name]) => text.includes(name))
      .toSorted(([a], [b]) => b.length - a.length);
    for (const [name, alias] of longestFirst) text = text.replaceAll(name, alias);
    text = text.replaceAll(`${this.#namespace}-`, '~').replaceAll(this.#namespace, '~');
    if (this.#options.anyNode) text = text.replace(/^~[a-z]$/, '<node>');
    return text
      .replace(/^0 \d+ \* \* \*$/, '<daily>')
      .replace(/csi-[0-9a-f]{64}/g, 'csi-<hash>')
      .replace(/w{20,}/g, 'w…w')
      .replace(/\d{4}-\d\d-\d\dT[\d:.]+(Z|[+-][\d:]+)/g, (_, zone: string) =>
        zone === 'Z' ? '<time>' : `<time>${zone}`,
      )
      .replace(/[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}/g, '<uid>')
      .replace(/10\.7[78]\.\d+\.\d+/g, '<ip>')
      .replace(/-[bcdfghjklmnpqrstvwxz2456789]{5}(?="|$)/g, '-*');
  }
}

function sorted(items: unknown[]): unknown[] {
  const keyOf = (item: unknown) => {
    const { spec, status, targetRef, ports } = (item ?? {}) as Partial<Seen> & { targetRef?: unknown; ports?: unknown };
    return JSON.stringify([spec?.nodeName, status?.phase, targetRef, ports, item]);
  };
  return items.toSorted((a, b) => (keyOf(a) < keyOf(b) ? -1 : 1));
}
