/**
 * Fault injection for peer links: data can be held back, as by a bad network. A link still keeps TCP's
 * guarantees: lost data is retransmitted, so a loss is only a delay, and a partition holds all data until it heals or
 * the link closes.
 */
import type { Transport, TransportLink } from '#src/base/ports/transport.ts';
import { KontikiError } from '#src/base/errors.ts';
import type { FaultConditions, ImposedCondition } from './leases.ts';

/** The time after which TCP repeats a lost packet (RFC 6298: at least a second; Linux: 200 ms). */
const RETRANSMIT_MS = 200;
/** The interval at which a cut link checks whether it has healed. */
const CUT_POLL_MS = 10;
/** A link that makes no progress for this long is closed, as by TCP's user timeout. */
const CUT_MS_MAX = 5000;
const HELD_BYTES_MAX = 64 * 1024 * 1024;

export function withFaultyLinks(transport: Transport, leases: FaultConditions): Transport {
  /** A handshake needs both directions. */
  const isCut = (peer: string): boolean => {
    const cuts = leases.inForce().filter(({ kind, to = peer }) => kind === 'mute' && to === peer);
    for (const one of cuts) leases.noteEffect(one);
    return cuts.length > 0;
  };
  return {
    listen: (options) =>
      transport.listen({
        ...options,
        accept: (link, kind) => {
          if (isCut(link.peer.commonName)) link.close('the network is cut');
          else options.accept(faulty(link, leases), kind);
        },
      }),
    async connect(options) {
      if (options.expectedCommonName !== undefined && isCut(options.expectedCommonName))
        throw new KontikiError(
          'NETWORK_UNREACHABLE',
          `${options.address} cannot be reached: the network is cut`,
          'later',
        );
      const link = await transport.connect(options);
      if (!isCut(link.peer.commonName)) return faulty(link, leases);
      link.close('the network is cut');
      throw new KontikiError(
        'NETWORK_UNREACHABLE',
        `${options.address} cannot be reached: the network is cut`,
        'later',
      );
    },
  };
}

function faulty(link: TransportLink, leases: FaultConditions): TransportLink {
  let handleFrame: (frame: Uint8Array) => void;
  const outgoing = faultyDirection(link, leases, { isIncoming: false, deliver: (frame) => link.send(frame) });
  const incoming = faultyDirection(link, leases, { isIncoming: true, deliver: (frame) => handleFrame(frame) });
  return {
    peer: link.peer,
    send: outgoing.pass,
    bufferedBytes: () => link.bufferedBytes() + outgoing.heldBytes(),
    onFrame(handle) {
      handleFrame = handle;
      link.onFrame(incoming.pass);
    },
    onClose: (handle) =>
      link.onClose((reason) => {
        outgoing.discard();
        incoming.discard();
        handle(reason);
      }),
    onDrain: (handle) => link.onDrain(handle),
    close: (reason) => link.close(reason),
  };
}

function faultyDirection(
  link: TransportLink,
  leases: FaultConditions,
  way: { isIncoming: boolean; deliver: (frame: Uint8Array) => void },
) {
  const held: { frame: Uint8Array; dueMs: number }[] = [];
  let heldBytes = 0;
  let lastDueMs = 0;
  let cutSinceMs: number | undefined;
  let timer: NodeJS.Timeout | undefined;
  const peer = link.peer.commonName;
  const find = (wanted: ImposedCondition['kind']): ImposedCondition[] =>
    leases
      .inForce()
      .filter(
        ({ kind, to = peer, isIncoming = false }) => kind === wanted && to === peer && isIncoming === way.isIncoming,
      );
  const delayMs = (): number => {
    const [network] = find('network');
    const slow = find('slow-link');
    const lossy = find('lossy-link');
    const delaysMs = network?.delaysMs ?? [];
    let lateMs = delaysMs[Math.floor(Math.random() * delaysMs.length)] ?? 0;
    for (const { amount = 0, jitterMs = 0 } of slow) lateMs += Math.max(0, amount + jitterMs * (2 * Math.random() - 1));
    const loss = Math.max(network?.amount ?? 0, ...lossy.map(({ amount = 0 }) => amount));
    let lostMs = 0;
    while (lostMs < CUT_MS_MAX && Math.random() < loss) lostMs += RETRANSMIT_MS;
    for (const one of [...find('mute'), ...slow, ...(lostMs > 0 ? lossy : [])]) leases.noteEffect(one);
    return lateMs + lostMs;
  };
  const untilDueMs = (): number => Math.max(0, Math.ceil(held[0]!.dueMs - performance.now()));
  const release = (): void => {
    timer = undefined;
    const nowMs = performance.now();
    const isCut = find('mute').length > 0;
    cutSinceMs = isCut ? (cutSinceMs ?? nowMs) : undefined;
    if (cutSinceMs !== undefined && nowMs - cutSinceMs > CUT_MS_MAX) return link.close('the network is cut');
    while (!isCut && held[0] !== undefined && held[0].dueMs <= nowMs) {
      const { frame } = held.shift()!;
      heldBytes -= frame.length;
      way.deliver(frame);
    }
    if (held.length > 0) timer = setTimeout(release, isCut ? CUT_POLL_MS : untilDueMs());
  };
  return {
    heldBytes: () => heldBytes,
    discard() {
      clearTimeout(timer);
      held.length = 0;
    },
    pass: (frame: Uint8Array): void => {
      if (held.length === 0 && leases.isEmpty()) return way.deliver(frame);
      const lateMs = delayMs();
      if (lateMs === 0 && held.length === 0 && find('mute').length === 0) return way.deliver(frame);
      lastDueMs = Math.max(lastDueMs, performance.now() + lateMs);
      held.push({ frame: new Uint8Array(frame), dueMs: lastDueMs });
      heldBytes += frame.length;
      timer ??= setTimeout(release, untilDueMs());
      if (heldBytes > HELD_BYTES_MAX) link.close('too much waits for the network');
    },
  };
}
