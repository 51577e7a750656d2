/** The leader's node writes the addresses of Ingresses into their status, and reports their problems as Events. */
import { isApiError } from '#src/api/api-error.ts';
import type { Ingress, IngressLoadBalancerIngress } from '#src/api/objects/networking.ts';
import type { Node } from '#src/api/objects/node.ts';
import { createDebouncedApplier } from '#src/network/applier.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Random } from '#src/base/ports/random.ts';
import type { ResourceRef } from '#src/api/resources.ts';
import type { Client } from '#src/client/client.ts';
import { createEventRecorder } from '#src/client/event-recorder.ts';
import { ALL_ADDRESSES_ENTRANCE, ingressStatusAddresses } from './announce.ts';
import { certificateHostsOf } from './ingress-certificates.ts';
import type { IngressAnnotationProblem } from './problem.ts';
import { ingressKeyOf, type IngressProblemReport } from './sites.ts';
import { createWriteRound } from './write-round.ts';

const INGRESSES: ResourceRef = { group: 'networking.k8s.io', version: 'v1', resource: 'ingresses' };
const REPAIR_MS = 60_000;
/** Events are kept for an hour. A lasting problem is reported again before that, so that overviews keep showing it. */
const REMINDER_MS = 30 * 60_000;
/** The Event reason for a certificate that could not be renewed. A `CertificateIssued` Event resolves it. */
const FAILED: IngressAnnotationProblem['reason'] = 'CertificateFailed';

export interface IngressStatusWriter {
  start(): void;
  stop(): void;
  /**
   * Accepts the reports of the Ingresses that may have changed, by key. A null report means that the Ingress was
   * deleted.
   */
  keep(reports: ReadonlyMap<string, IngressProblemReport | null>): void;
  /** Stores the newest version of an Ingress. Call this when only its status has changed. */
  saw(ingress: Ingress): void;
  /** Records the certificate problems that this node's proxy found, keyed by Secret, or by Secret and host. */
  noteCertificates(problems: Readonly<Record<string, string>>): void;
  /** Schedules a check of the addresses in the Ingresses' status. Call this when Nodes may have changed. */
  reconcile(): void;
}

export function createIngressStatusWriter(options: {
  client: Client;
  clock: Clock;
  log: Log;
  random: Random;
  nodes: () => readonly Node[];
  onLeadership: (handle: (term: number | undefined) => void) => () => void;
}): IngressStatusWriter {
  const { client, clock, log } = options;
  const recorder = createEventRecorder({ ...options, component: 'ingress' });
  const all = new Map<string, IngressProblemReport>();
  /** The keys of the Ingresses that are due to be checked. */
  const due = new Set<string>();
  let certificates: Readonly<Record<string, string>> = {};
  let term: number | undefined;
  let leave: (() => void) | undefined;
  let remindedMs = clock.monotonicMs();
  /** The Events recorded for each Ingress: maps its key to the time and reason of each message. */
  const said = new Map<string, Map<string, { atMs: number; reason: string }>>();
  let tied: IngressLoadBalancerIngress[] = [];
  let addresses: IngressLoadBalancerIngress[] = [];

  const problemsOf = ({ ingress, problems }: IngressProblemReport): IngressAnnotationProblem[] => [
    ...problems,
    ...(ingress.spec?.tls ?? []).flatMap(({ secretName, hosts }) => {
      const secret = `${ingress.metadata.namespace}/${secretName}`;
      const keys = [secret, ...certificateHostsOf(ingress, hosts).map((host) => `${secret} ${host}`)];
      return keys.flatMap((key): IngressAnnotationProblem[] =>
        certificates[key] === undefined
          ? []
          : [{ reason: 'BadCertificate', message: `Secret ${secretName}: ${certificates[key]}` }],
      );
    }),
  ];

  function speak(key: string, one: IngressProblemReport): void {
    const { metadata } = one.ingress;
    const about = { apiVersion: 'networking.k8s.io/v1', kind: 'Ingress', metadata };
    const before = said.get(key);
    const next = new Map<string, { atMs: number; reason: string }>();
    const nowMs = clock.monotonicMs();
    for (const { reason, message } of problemsOf(one)) {
      const last = next.get(message) ?? before?.get(message);
      const isDue = last === undefined || nowMs - last.atMs >= REMINDER_MS;
      next.set(message, isDue ? { atMs: nowMs, reason } : last);
      if (isDue) recorder.record(about, { type: 'Warning', reason, message });
    }
    const failed = [...(before?.values() ?? [])].some(({ reason }) => reason === FAILED);
    if (failed && ![...next.values()].some(({ reason }) => reason === FAILED))
      recorder.record(about, {
        type: 'Normal',
        reason: 'CertificateIssued',
        message: 'its certificates can be read again',
      });
    if (next.size === 0) said.delete(key);
    else said.set(key, next);
  }

  async function writeStatus({ ingress, entrance }: IngressProblemReport): Promise<void> {
    // A proxy that is just starting has no ports yet.
    if (addresses.length === 0) return;
    const own = entrance === undefined ? addresses : ingressStatusAddresses(options.nodes(), entrance);
    if (isSame(ingress.status?.loadBalancer?.ingress ?? [], own)) return;
    try {
      const status = { loadBalancer: { ingress: own } };
      await client.update<Ingress>(INGRESSES, { ...ingress, status }, { subresource: 'status', term });
    } catch (error) {
      // The Ingress was changed or deleted meanwhile; the watch will report that.
      if (!isApiError(error, 'NotFound') && !isApiError(error, 'Conflict')) throw error;
    }
  }

  function markAllDue(): void {
    for (const key of all.keys()) due.add(key);
    applier.changed();
  }

  const applier = createDebouncedApplier({
    clock,
    log,
    what: 'the status of Ingresses',
    repairMs: REPAIR_MS,
    async apply() {
      if (term === undefined) return;
      if (clock.monotonicMs() - remindedMs > REMINDER_MS) {
        remindedMs = clock.monotonicMs();
        for (const key of said.keys()) due.add(key);
      }
      const round = createWriteRound();
      // Keys that become due during the writes belong to the next round.
      for (const key of Array.from(due)) {
        const one = all.get(key);
        // The key is removed first, so that a change during the status write queues the Ingress again.
        due.delete(key);
        if (one === undefined) continue;
        speak(key, one);
        let isDone = false;
        try {
          isDone = one.isStray === true || (await round.attempt(() => writeStatus(one)));
        } finally {
          if (!isDone) due.add(key);
        }
      }
      round.end();
    },
    problem: {
      part: 'ingress-status',
      effect: 'The status of Ingresses is stale.',
      needsLeader: true,
    },
  });

  return {
    start() {
      leave = options.onLeadership((next) => {
        term = next;
        if (term !== undefined && all.size > 0) markAllDue();
      });
    },
    stop() {
      leave?.();
      applier.stop();
      recorder.stop();
    },
    keep(told) {
      for (const [key, one] of told) {
        const known = all.get(key)?.ingress;
        if (one?.ingress.metadata.uid !== known?.metadata.uid) said.delete(key);
        if (one === null) all.delete(key);
        // A report may carry the Ingress from before its status was written, and a write from that would conflict.
        else
          all.set(
            key,
            known !== undefined && revisionOf(known) > revisionOf(one.ingress) ? { ...one, ingress: known } : one,
          );
        due.add(key);
      }
      if (told.size > 0) applier.changed();
    },
    saw(ingress) {
      const key = ingressKeyOf(ingress);
      const one = all.get(key);
      if (one === undefined) return;
      all.set(key, { ...one, ingress });
      due.add(key);
      applier.changed();
    },
    noteCertificates(problems) {
      certificates = problems;
      markAllDue();
    },
    reconcile() {
      const next = ingressStatusAddresses(options.nodes());
      // The sites' address hides the nodes' own from `next`, but private classes still show those.
      const nextTied = ingressStatusAddresses(options.nodes(), ALL_ADDRESSES_ENTRANCE);
      if (isSame([next, nextTied], [addresses, tied])) return;
      tied = nextTied;
      addresses = next;
      if (all.size > 0) markAllDue();
    },
  };
}

const revisionOf = ({ metadata }: Ingress): number => Number(metadata.resourceVersion);

const isSame = (a: unknown, b: unknown): boolean => JSON.stringify(a) === JSON.stringify(b);
