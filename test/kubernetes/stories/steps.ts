/**
 * The steps of a scenario. Each step runs on Kontiki and Kubernetes at once, or on Kontiki alone against a recording of
 * Kubernetes.
 * In any string, '~' stands for the scenario's namespace and '~x' for the name of its cluster-scoped object x, such as
 * a node. 'uid of Kind/name' stands for that object's uid.
 */
import { API_VERSIONS, Cluster, pathOf, type Place, type Reply, type Seen, type Time } from './cluster.ts';
import { differences, isAccepted, type Difference } from './differences.ts';
import { HOLD, type Fields, type Manifest, type Target, type Test } from './make.ts';
import type { FakeNodeSpec, NodeBehavior } from './nodes.ts';
import { Side, type Measure, type View, type ViewOptions } from './side.ts';

const POLL_MS = 250;
/** A cluster has settled when nothing has changed for this long. */
const QUIET_MS = 2_500;
/**
 * A new difference between the clusters is reported only after nothing has changed for this long, because one cluster
 * may just be slower.
 */
const PATIENCE_MS = 14_000;
const SETTLE_MS_MAX = 90_000;

export type NodeFields = Pick<FakeNodeSpec, 'labels' | 'capacity'> & { zone?: string } & Fields;

export interface Story extends ViewOptions {
  /** A reference to a public report of the behavior. */
  from?: string;
  /** The scenario's nodes, keyed by letter. Defaults to one node, 'a'. */
  nodes?: Record<string, NodeFields>;
  play(s: Steps): Promise<void>;
}
export type Stories = Record<string, Story>;

/** The state of Kubernetes at each comparison point of a scenario, followed by its Events. */
export type Recording = Record<string, View>;

export interface Stage {
  ours: Cluster;
  real: Cluster | Recording;
  namespace: string;
  /** Whether accepted differences are reported too. */
  all?: boolean;
}

export class Steps {
  /** The differences found, each with the comparison point (`look`) at which it first appeared. */
  readonly found: (Difference & { look: string })[] = [];
  /** Requests that both sides rejected, and waits that timed out. These often indicate a bug in the scenario. */
  readonly remarks: string[] = [];
  readonly recording: Recording = {};
  readonly #name: string;
  readonly #stage: Stage;
  readonly #time: Time;
  readonly #ours: Side;
  readonly #real: Side | undefined;
  readonly #sides: Side[];
  #requests = 0;

  constructor(name: string, story: Story, stage: Stage) {
    const { ours, real, namespace } = stage;
    this.#name = name;
    this.#stage = stage;
    this.#time = ours.time;
    this.#ours = new Side(ours, namespace, story);
    this.#real = real instanceof Cluster ? new Side(real, namespace, story) : undefined;
    this.#sides = [this.#real ?? [], this.#ours].flat();
  }

  now(): Date {
    return new Date(this.#time.nowMs());
  }

  async create(...objects: Manifest[]): Promise<void> {
    for (const object of objects) {
      await this.#ask(`create ${object.kind}/${object.metadata.name}`, async (side) => {
        const whole = { apiVersion: API_VERSIONS[object.kind], ...this.#fill(object, side) };
        const namespace = whole.metadata.namespace ?? this.#stage.namespace;
        const path = pathOf(whole.kind, { namespace, version: whole.apiVersion });
        const answer = await side.cluster.send('POST', path, whole);
        if (answer.code === 201) side.uids.set(`${whole.kind}/${whole.metadata.name}`, answer.body.metadata.uid);
        return [answer];
      });
      // Wait until the volume has left Pending. Otherwise the binder may see a later claim before this volume, and
      // report that it cannot provision one.
      if (object.kind === 'PersistentVolume')
        await this.until(`PersistentVolume/${object.metadata.name}`, (one) => one.status?.phase !== 'Pending');
    }
  }

  /** Applies a merge patch to the target. */
  patch(target: Target, change: Fields, subresource?: string): Promise<void> {
    return this.#askEach('patch', target, (side, kind, place) =>
      side.cluster.patch(pathOf(kind, place, subresource), this.#fill(change, side)),
    );
  }

  /** Sets the image of a workload's first container. */
  setImage(target: Target, image: string): Promise<void> {
    const change = { spec: { template: { spec: { containers: [{ name: 'main', image }] } } } };
    return this.#askEach('set image', target, (side, kind, place) =>
      side.cluster.patch(pathOf(kind, place), change, 'strategic-merge'),
    );
  }

  /**
   * Makes Kubernetes' controller look again: its DaemonSets miss a NoSchedule taint that comes after their Pod's last change.
   * Kontiki gets no such help, so the story still shows that it notices the taint.
   */
  async resync(target: Target): Promise<void> {
    const real = this.#real;
    if (real === undefined) return;
    for (const { kind, metadata } of this.#find(real, target))
      for (const again of ['now', null])
        await real.cluster.patch(pathOf(kind, metadata), { metadata: { annotations: { again } } });
  }

  scale(target: Target, replicas: number): Promise<void> {
    return this.patch(target, { spec: { replicas } }, 'scale');
  }

  delete(target: Target, options: Fields = { propagationPolicy: 'Background' }): Promise<void> {
    return this.#askEach('delete', target, (side, kind, place) =>
      side.cluster.send('DELETE', pathOf(kind, place), options),
    );
  }

  evict(target: Target): Promise<void> {
    return this.#askEach('evict', target, (side, kind, { namespace, name }) => {
      const eviction = { apiVersion: 'policy/v1', kind: 'Eviction', metadata: { namespace, name } };
      return side.cluster.send('POST', pathOf(kind, { namespace, name }, 'eviction'), eviction);
    });
  }

  /** Puts Pods into one of the states defined in nodes.ts. */
  setPods(target: Target, state: string): void {
    for (const side of this.#sides) {
      for (const pod of this.#find(side, target)) side.nodes.states.set(pod.metadata.uid, state);
      side.nodes.tendAll();
    }
  }

  tellNodes(behavior: Partial<NodeBehavior>): void {
    for (const { nodes } of this.#sides) {
      Object.assign(nodes.behavior, behavior);
      nodes.tendAll();
    }
  }

  async addNode(letter: string, { zone, labels, capacity, ...spec }: NodeFields = {}): Promise<void> {
    // Each scenario has its own region, so that its unresponsive nodes do not slow the evictions of other scenarios.
    const own = { story: '~', 'topology.kubernetes.io/region': '~', 'topology.kubernetes.io/zone': zone, ...labels };
    const node = this.#fill({ labels: own, capacity, spec });
    await Promise.all(this.#sides.map(({ nodes }) => nodes.add(this.#fill(`~${letter}`), node)));
    await this.until(`Node/~${letter}`, (one) => !one.spec?.taints?.some(({ key }) => key.endsWith('/not-ready')));
  }

  /** Kubernetes looks at the nodes every 5 s, and writes no Event about the removal of one that it has never seen. */
  async deleteNode(letter: string): Promise<void> {
    await this.wait(6);
    await this.delete(`Node/~${letter}`);
  }

  silenceNode(letter: string): void {
    for (const { nodes } of this.#sides) nodes.silence(this.#fill(`~${letter}`));
  }

  async reportNode(letter: string, conditions?: Record<string, string>): Promise<void> {
    await Promise.all(this.#sides.map(({ nodes }) => nodes.report(this.#fill(`~${letter}`), conditions)));
  }

  wait(seconds: number): Promise<void> {
    return this.#time.sleep(seconds * 1000);
  }

  /**
   * Waits until an object of the target passes the test on both sides or, without a test, until no such object exists.
   */
  async until(target: Target, test?: Test, seconds = 30): Promise<void> {
    const isLate = (side: Side) => (test ? !this.#find(side, target).some(test) : this.#find(side, target).length > 0);
    if (await this.#poll(() => !this.#sides.some(isLate), seconds * 1000)) return;
    const late = this.#sides.filter(isLate).map(({ cluster }) => cluster.name);
    this.remarks.push(`${late.join(' and ')}: timed out waiting for ${nameOf(target)} ${String(test ?? 'to go')}`);
  }

  /** Waits until both sides are idle and equal, or have been idle so long that neither is merely slower. */
  async settle(): Promise<void> {
    await this.#settle(() => (this.#real ? differences(this.#real.view(), this.#ours.view()) : []));
  }

  /**
   * Waits for both sides to settle, then compares their objects and the given measures of the Pod history since the
   * last comparison.
   */
  async look(title: string, ...measures: Measure[]): Promise<void> {
    const look = `${Object.keys(this.recording).length + 1} ${title}`;
    const real = () => this.#real?.view(measures) ?? this.#recorded(look);
    const found = await this.#settle(() => differences(real(), this.#ours.view(measures)));
    this.found.push(...found.map((difference) => ({ look, ...difference })));
    this.recording[look] = real();
    for (const side of this.#sides) side.forget();
  }

  /** Compares the reasons of all Events. */
  async lookAtEvents(): Promise<void> {
    const real = () => this.#real?.events() ?? this.#recorded('Events');
    const isOneSided = (one: Difference) => one.real === undefined || one.ours === undefined;
    const news = () => this.#news(differences(real(), this.#ours.events(), 'Event').filter(isOneSided));
    await this.#poll(() => news().length === 0, PATIENCE_MS);
    this.found.push(...news().map((difference) => ({ look: 'Events', ...difference })));
    this.recording['Events'] = real();
  }

  /**
   * Deletes the objects that the scenario created. The empty namespace is kept, because deleting one takes longer than
   * most scenarios.
   */
  async clear(): Promise<void> {
    const isMade = ({ kind, metadata }: Seen) =>
      !/^(Namespace|ServiceAccount|Pod)$/.test(kind) && metadata.name !== 'kube-root-ca.crt';
    const clear = async (side: Side) => {
      side.stop();
      const remove = async ({ kind, metadata }: Seen) => {
        const path = pathOf(kind, metadata);
        await side.cluster.send('DELETE', path, { propagationPolicy: 'Background', gracePeriodSeconds: 0 });
        if (metadata.finalizers?.includes(HOLD)) await side.cluster.patch(path, { metadata: { finalizers: null } });
      };
      for (const object of side.objects().filter(isMade)) await remove(object);
      for (const pod of this.#find(side, 'Pod')) await remove(pod);
    };
    await Promise.all(this.#sides.map(clear));
  }

  #recorded(look: string): View {
    const view = (this.#stage.real as Recording)[look];
    if (view === undefined) throw new Error(`the recording has no look "${look}"; play the story with --record`);
    return view;
  }

  async #settle(compare: () => Difference[]): Promise<Difference[]> {
    const sinceMs = this.#time.nowMs();
    const changedAtMs = () => Math.max(sinceMs, ...this.#sides.map((side) => side.changedAtMs));
    const quietMs = () => this.#time.nowMs() - changedAtMs();
    let comparedAtMs: number | undefined;
    const isSettled = () => {
      if (quietMs() > PATIENCE_MS) return true;
      if (quietMs() <= QUIET_MS || comparedAtMs === changedAtMs()) return false;
      comparedAtMs = changedAtMs();
      return this.#news(compare()).length === 0;
    };
    if (!(await this.#poll(isSettled, SETTLE_MS_MAX))) this.remarks.push('never settled');
    return this.#news(compare());
  }

  async #poll(isDone: () => boolean, limitMs: number): Promise<boolean> {
    for (const endMs = this.#time.nowMs() + limitMs; !isDone(); await this.#time.sleep(POLL_MS))
      if (this.#time.nowMs() > endMs) return false;
    return true;
  }

  #news(all: Difference[]): Difference[] {
    const textOf = ({ path, real, ours }: Difference) => JSON.stringify([path.replace(/#\d+/, ''), real, ours]);
    const known = new Set(this.found.map(textOf));
    const counts = (one: Difference) => this.#stage.all || !isAccepted(this.#name, one);
    return all.filter((one) => counts(one) && !known.has(textOf(one)) && known.add(textOf(one)));
  }

  #fill<T>(value: T, side?: Side): T {
    const { namespace } = this.#stage;
    const text = JSON.stringify(value)
      .replace(/~(?=[a-z])/g, `${namespace}-`)
      .replaceAll('~', namespace)
      .replace(/uid of ([^"]+)/g, (_, key: string) => side?.uids.get(key) ?? 'unknown');
    return JSON.parse(text) as T;
  }

  #parse(target: Target): { kind: string; name?: string | undefined; where?: Test; count?: number | undefined } {
    if (typeof target !== 'string') return target;
    const [kind = '', name] = this.#fill(target).split('/');
    return { kind, name };
  }

  #find(side: Side, target: Target): Seen[] {
    const {
      kind,
      name,
      where = (one) => name === undefined || one.metadata.name === name,
      count,
    } = this.#parse(target);
    return side
      .objects()
      .filter((object) => object.kind === kind && where(object))
      .slice(0, count);
  }

  #askEach(verb: string, target: Target, request: (side: Side, kind: string, place: Place) => Promise<Reply>) {
    return this.#ask(`${verb} ${nameOf(target)}`, async (side) => {
      const { kind, name } = this.#parse(target);
      const places = name
        ? [{ namespace: this.#stage.namespace, name }]
        : this.#find(side, target).map((one) => one.metadata);
      const answers: Reply[] = [];
      for (const place of places) answers.push(await request(side, kind, place));
      return answers;
    });
  }

  async #ask(what: string, requests: (side: Side) => Promise<Reply[]>): Promise<void> {
    const key = `${++this.#requests} ${what}`;
    const textOf = ({ code, body }: Reply) => (code >= 200 && code < 300 ? 'ok' : `${code} ${body.message}`);
    const texts = await Promise.all(
      this.#sides.map(async (side) => (side.answers[key] = (await requests(side)).map(textOf).join(', '))),
    );
    if (texts.every((text) => !/^ok(, ok)*$/.test(text))) this.remarks.push(`${key}: ${texts[0] || 'no such object'}`);
  }
}

const nameOf = (target: Target): string => (typeof target === 'string' ? target : target.kind);
