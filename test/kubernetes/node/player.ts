/**
 * Runs one scene in its own namespace and returns the output of its steps, with variable names and addresses removed.
 */
import { execFile } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { appendFileSync, chmodSync, mkdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { PodStatus } from '#src/api/objects/pod.ts';
import type { Answer, SocketConnection } from '../connection.ts';
import { NODE_IP, type RunningNode } from './nodes.ts';
import type { ApiObject, Scene, Step, Stories } from './scenes.ts';
import { statusLines } from './status-lines.ts';

/** The parent directory of each scene's folder, which the scene's Pods mount at /j. */
export const FOLDERS = '/var/lib/stories';
const LINE_CHARACTERS_MAX = 400;
const STATES: Record<string, RegExp> = {
  ready: /^condition Ready True/m,
  running: /^phase Running/m,
  ended: /^phase (Succeeded|Failed)/m,
  gone: /^gone/,
};
const GROUPS: Record<string, string> = { EndpointSlice: 'discovery.k8s.io/v1', Job: 'batch/v1' };
const CLUSTER_SCOPED = /^(nodes|persistentvolumes)\b/;

interface Stored {
  metadata?: { name: string };
  spec?: { hostNetwork?: boolean; clusterIP?: string; podCIDR?: string };
  status?: PodStatus;
}

interface Event {
  type: string;
  reason: string;
  message: string;
  involvedObject: { fieldPath?: string };
}

const messageOf = ({ body }: Answer): string => (body as { message?: string }).message ?? '';
const refusalOf = (answer: Answer): string | undefined =>
  answer.code >= 200 && answer.code < 300 ? undefined : `(answer ${answer.code})\nwords: ${messageOf(answer)}`;

export class Player {
  readonly #api: SocketConnection;
  readonly #node: RunningNode;
  readonly #namespace = `s-${randomBytes(4).toString('hex').slice(1)}`;
  readonly #folder = join(FOLDERS, this.#namespace);
  /** The placeholder that replaces each IP address in the output. */
  readonly #names = new Map([
    [NODE_IP, 'NODE'],
    ['172.30.0.2', 'OUTSIDE'],
    ['10.244.0.1', 'NODE'],
  ]);
  /** The paths of the objects that the scene has created. */
  readonly #created: string[] = [];

  constructor(api: SocketConnection, node: RunningNode) {
    this.#api = api;
    this.#node = node;
  }

  async play(scene: Scene): Promise<Stories> {
    await this.#begin();
    const stories: Stories = {};
    const steps: Step[] = [...(scene.objects ?? []).map((create) => ({ create })), ...scene.steps];
    for (const [index, written] of steps.entries()) {
      const step = await this.#filledIn(written);
      let text = await this.#take(step);
      const endMs = Date.now() + (step.within ?? 40) * 1000;
      while (step.until !== undefined && !new RegExp(step.until, 'm').test(text ?? '') && Date.now() < endMs) {
        await sleep(1000);
        text = await this.#take(step);
      }
      if (text === undefined || step.quiet) continue;
      (stories[step.as ?? scene.name] ??= {})[`${index} ${Object.keys(step)[0]}`] = this.#plain(text)
        .split('\n')
        .filter((line) => line.trim() !== '' && new RegExp(step.only ?? '').test(line))
        .map((line) => line.trimEnd().slice(0, LINE_CHARACTERS_MAX));
    }
    // Keep the namespace, because deleting it takes a real control plane longer than the scene did.
    for (const path of this.#created)
      if (!path.includes('/pods/')) await this.#api.send('DELETE', path, { propagationPolicy: 'Background' });
    await this.#api.send('DELETE', this.#pathOf('pods'), { gracePeriodSeconds: 1 });
    return stories;
  }

  async #begin(): Promise<void> {
    const specAt = async (path: string) => ((await this.#api.send('GET', `/api/v1/${path}`)).body as Stored).spec ?? {};
    this.#names.set((await specAt('namespaces/default/services/kubernetes')).clusterIP ?? '', 'API');
    this.#names.set((await specAt('namespaces/kube-system/services/kube-dns')).clusterIP ?? '', 'DNS');
    this.#names.set((await specAt('nodes/n1')).podCIDR?.replace(/0\/24$/, '1') ?? '', 'NODE');
    mkdirSync(this.#folder, { recursive: true });
    chmodSync(this.#folder, 0o777);
    this.#note('begins');
    chmodSync(join(this.#folder, 'diary'), 0o666);
    await this.#api.send('POST', '/api/v1/namespaces', { metadata: { name: this.#namespace } });
    for (const name of ['serviceaccounts/default', 'configmaps/kube-root-ca.crt'])
      for (let tries = 0; tries < 200 && !(await this.#get(name)); tries += 1) await sleep(300);
  }

  /** Runs a step and returns its output. */
  async #take(step: Step): Promise<string | undefined> {
    if (step.create) return await this.#create(step.create);
    if (step.patch)
      return refusalOf(
        await this.#api.send('PATCH', this.#pathOf(step.patch), step.body, 'application/strategic-merge-patch+json'),
      );
    if (step.delete) {
      this.#note('deleted');
      return refusalOf(await this.#api.send('DELETE', this.#pathOf(step.delete), { gracePeriodSeconds: step.grace }));
    }
    if (step.pod) return await this.#awaitPod(step.pod, step);
    if (step.status) return await this.#status(step.status, step.all);
    if (step.events) return await this.#events(step.events);
    if (step.exec) return await this.#exec(step.exec, step.in);
    if (step.logs) return await this.#logs(step.logs, step.query);
    if (step.node) return await this.#shell(step.node);
    if (step.diary) return this.#diary(step.diary, step);
    if (step.note) this.#note(step.note);
    else if (step.wait) await sleep(step.wait * 1000);
    else if (step.kubelet) await (step.kubelet === 'kill' ? this.#node.killKubelet() : this.#node.startKubelet());
    else throw new Error(`unknown step: ${JSON.stringify(step)}`);
    return undefined;
  }

  #pathOf(name: string, group?: string): string {
    const scope = CLUSTER_SCOPED.test(name) ? '' : `namespaces/${this.#namespace}/`;
    return `${group === undefined ? '/api/v1' : `/apis/${group}`}/${scope}${name}`;
  }

  #note(text: string): void {
    appendFileSync(join(this.#folder, 'diary'), `${Date.now()} ${text}\n`);
  }

  async #get(name: string): Promise<Stored | undefined> {
    const { code, body } = await this.#api.send('GET', this.#pathOf(name));
    const { metadata, spec, status } = body as Stored;
    if (status?.podIP && !spec?.hostNetwork) this.#names.set(status.podIP, `ip-of-${metadata?.name}`);
    return code === 404 ? undefined : (body as Stored);
  }

  async #filledIn(step: Step): Promise<Step> {
    let text = JSON.stringify(step).replaceAll('$NS', this.#namespace);
    for (const [whole, name = '', path = ''] of text.matchAll(/\{\{(\w+\/[\w-]+) ([\w.]+)\}\}/g)) {
      let value: unknown = await this.#get(name);
      for (const key of path.split('.')) value = (value as Record<string, unknown> | undefined)?.[key];
      text = text.replace(whole, String(value));
    }
    return JSON.parse(text) as Step;
  }

  #plain(text: string): string {
    return text
      .replaceAll(this.#namespace, 'NS')
      .replaceAll(/\b\d+\.\d+\.\d+\.\d+\b/g, (address) => this.#names.get(address) ?? address)
      .replaceAll(/\b[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}\b/g, 'UID')
      .replaceAll(/\b[0-9a-f]{64}\b/g, 'ID')
      .replaceAll(/kube-api-access-\w+/g, 'kube-api-access')
      .replaceAll(/\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.(\d+))?Z/g, (_, digits?: string) =>
        digits ? `TIME.${digits.length}-digits` : 'TIME',
      )
      .replaceAll(/\.\.\d{4}_[\d_.]+/g, '..STAMP');
  }

  async #create(object: ApiObject): Promise<string | undefined> {
    const group = GROUPS[object.kind];
    const path = this.#pathOf(`${object.kind.toLowerCase()}s`, group);
    const answer = await this.#api.send('POST', path, { apiVersion: group ?? 'v1', ...object });
    const clusterIp = (answer.body as Stored).spec?.clusterIP;
    if (clusterIp) this.#names.set(clusterIp, `service-${object.metadata.name}`);
    this.#created.push(`${path}/${object.metadata.name}`);
    return refusalOf(answer);
  }

  async #status(name: string, isWhole = false): Promise<string> {
    const pod = await this.#get(`pods/${name}`);
    return pod ? statusLines(pod.status ?? {}, isWhole).join('\n') : 'gone';
  }

  async #awaitPod(name: string, { is = '', within = 120 }: Step): Promise<string | undefined> {
    for (const endMs = Date.now() + within * 1000; Date.now() < endMs; await sleep(500)) {
      const text = await this.#status(name);
      if ((STATES[is] ?? new RegExp(is, 'm')).test(text)) {
        this.#note(`${name} is ${is}`);
        return undefined;
      }
      if (STATES['ended']?.test(text) && is !== 'gone') break;
    }
    return `(${name} never is ${is})`;
  }

  async #events(name: string): Promise<string> {
    const { body } = await this.#api.send('GET', this.#pathOf(`events?fieldSelector=involvedObject.name=${name}`));
    const lines = (body as { items: Event[] }).items
      .filter(({ reason }) => reason !== 'Scheduled')
      .flatMap(({ type, reason, message, involvedObject }) => [
        `event ${type} ${reason} ${involvedObject.fieldPath ?? ''}`.trim(),
        ...(type === 'Warning' ? [`words: ${reason} ${message.replaceAll('\n', ' ')}`] : []),
      ]);
    return [...new Set(lines)].toSorted().join('\n');
  }

  /**
   * Runs a script in `where`, which is POD or POD/CONTAINER. An exec over a WebSocket costs a tenth of running kubectl.
   */
  async #exec(script: string, where = 'p'): Promise<string> {
    const [pod, container = ''] = where.split('/');
    const query = new URLSearchParams({ stdout: 'true', stderr: 'true', container });
    for (const word of ['sh', '-c', script]) query.append('command', word);
    const socket = this.#api.webSocket(this.#pathOf(`pods/${pod}/exec?${query.toString()}`), 'v4.channel.k8s.io');
    const channels = ['', '', '', ''];
    socket.on('message', (frame: Buffer) => (channels[frame[0] ?? 0] += frame.toString('utf8', 1)));
    const timer = setTimeout(() => socket.terminate(), 90_000);
    try {
      await once(socket, 'close');
    } catch (error) {
      return `(exec refused: ${String(error)})`;
    } finally {
      clearTimeout(timer);
    }
    const [, stdout, stderr, result] = channels;
    const { status, message, details } = JSON.parse(result || '{"message":"no status"}') as {
      status?: string;
      message?: string;
      details?: { causes?: { message: string }[] };
    };
    return `${stdout}${stderr}${status === 'Success' ? '' : `\n(exit ${details?.causes?.[0]?.message ?? message})`}`;
  }

  async #logs(where: string, query = ''): Promise<string> {
    const [pod, container = ''] = where.split('/');
    const answer = await this.#api.send('GET', this.#pathOf(`pods/${pod}/log?container=${container}&${query}`));
    return refusalOf(answer) ?? messageOf(answer);
  }

  #shell(script: string): Promise<string> {
    const functions = `k() { timeout 60 kubectl -n ${this.#namespace} "$@"; }; outside() { ip netns exec outside "$@"; }`;
    const options = { cwd: this.#folder, timeout: 150_000, maxBuffer: 1 << 26 };
    return new Promise((resolve) => {
      execFile('bash', ['-c', `exec 2>&1 </dev/null; ${functions}; ${script}`], options, (error, output) =>
        resolve(error ? `${output}\n(exit ${error.code})` : output),
      );
    });
  }

  #diary(pattern: string, { first = 99, times = true }: Step): string {
    const entries = [...readFileSync(join(this.#folder, 'diary'), 'utf8').matchAll(/^(\d+) (.*)$/gm)]
      .map(([, atMs, text = '']) => ({ atMs: Number(atMs), text }))
      .filter(({ text }) => new RegExp(pattern).test(text))
      .slice(0, first);
    return entries
      .map(({ atMs, text }, at) => {
        const before = times ? entries[at - 1] : undefined;
        return `${at + 1}. ${text}${before ? ` after ~${((atMs - before.atMs) / 1000).toFixed(1)} s` : ''}`;
      })
      .join('\n');
  }
}
