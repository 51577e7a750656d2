/**
 * Turns a query packet into a reply packet. Most queries are answered from the cache of encoded replies, by their
 * bytes.
 */
import type { Answer } from 'dns-packet';
import type { PodNetworkView } from '#src/api/network-pod.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { Metrics } from '#src/base/metrics.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { DatagramClient } from '#src/base/ports/datagrams.ts';
import { resolveClusterName } from './answer.ts';
import type { DnsForwarder, DnsUpstreams } from './forward.ts';
import {
  DNS_RCODE,
  type DnsQuery,
  type DnsReply,
  emptyDnsReply,
  encodeDnsRejection,
  encodeDnsReply,
  parseDnsQuery,
} from './message.ts';
import { createDnsReplyCache, nextCachedDnsReply } from './replies.ts';
import { podDnsSearchList, resolveViaSearchList, searchNamespaceOfQuery } from './search.ts';
import { canonicalIpKey, type DnsView } from './view.ts';

/** The maximum number of rotations in which the addresses of one name are returned. */
const TURNS_MAX = 8;

/** The upstream resolvers and search domains: those of the machine, or their overrides from the settings. */
export interface HostDnsConfig extends DnsUpstreams {
  searches: readonly string[];
}

export interface DnsResponder {
  handle: (message: Uint8Array, client: DatagramClient, send: (reply: Uint8Array) => void) => void;
  /** Drops the cached replies, because they may be outdated. */
  forget(): void;
}

export function createDnsResponder(options: {
  view: DnsView;
  forwarder: DnsForwarder;
  surroundings: () => HostDnsConfig;
  log: Log;
  metrics?: Metrics | undefined;
}): DnsResponder {
  const { view, forwarder, surroundings, log } = options;
  const replies = createDnsReplyCache();
  const counts = { cluster: 0, forwarded: 0, refused: 0 };
  const total = options.metrics?.counter('kontiki_dns_questions_total', 'Questions, by who had the answer.', ['by']);
  options.metrics?.onCollect(() => {
    for (const [by, count] of Object.entries(counts)) total?.set({ by }, count);
  });

  function clientPod(address: string, namespace: string | undefined): PodNetworkView | undefined {
    if (namespace === undefined) return undefined;
    const pods = view.podsAt(address.includes(':') ? (canonicalIpKey(address) ?? '') : address);
    return pods.length === 1 && pods[0]?.metadata.namespace === namespace ? pods[0] : undefined;
  }

  async function resolveAsync(asked: DnsQuery, pod: PodNetworkView | undefined): Promise<DnsReply | undefined> {
    const { question, edns } = asked;
    const dnssec = edns?.dnssec === true;
    const found = resolveClusterName(question, view);
    if (found === undefined) return await forwarder.ask(question, { dnssec });
    if (found.next) {
      const response = await forwarder.ask(found.next, { dnssec });
      return { ...response, answers: [...found.answers, ...response.answers] };
    }
    const searches = pod && podDnsSearchList(pod, view.zone, surroundings().searches);
    return (
      searches &&
      (await resolveViaSearchList(question, searches, { view, ask: (next) => forwarder.ask(next, { dnssec }) }))
    );
  }

  function handle(message: Uint8Array, client: DatagramClient, send: (reply: Uint8Array) => void): void {
    const known = replies.find(client.transport, message);
    if (known && (known.searchedBy === undefined || clientPod(client.address, known.searchedBy) === undefined)) {
      counts.cluster += 1;
      send(nextCachedDnsReply(known, message));
      return;
    }
    const asked = parseDnsQuery(message, client.transport);
    if ('junk' in asked) {
      counts.refused += 1;
      if (asked.junk) send(encodeDnsRejection(asked.junk));
      return;
    }
    const found = resolveClusterName(asked.question, view);
    if (found === undefined || found.next) {
      passOn(asked, send);
      return;
    }
    const searchedBy = found.code === 'NXDOMAIN' ? searchNamespaceOfQuery(asked.question, view.zone) : undefined;
    const response: DnsReply = { ...found, code: DNS_RCODE[found.code], authoritative: true };
    const turns = inTurns(asked, response, client.transport === 'udp' ? TURNS_MAX : 1);
    const fresh = { question: message, replies: turns, turn: 0, searchedBy };
    const reply = nextCachedDnsReply(fresh, message);
    // Pod names are not cached, because Pods change too often to clear the whole cache each time.
    if (!asked.question.name.toLowerCase().endsWith(`.pod.${view.zone}`)) replies.keep(client.transport, fresh);
    const pod = clientPod(client.address, searchedBy);
    if (pod) {
      void resolveAndSend(asked, pod, send, () => reply);
      return;
    }
    counts.cluster += 1;
    send(reply);
  }

  function passOn(asked: DnsQuery, send: (reply: Uint8Array) => void): void {
    if (asked.recursionDesired && !forwarder.isEcho(asked.question.name)) {
      void resolveAndSend(asked, undefined, send, () => encodeDnsReply(asked, emptyDnsReply(DNS_RCODE.SERVFAIL)));
      return;
    }
    counts.refused += 1;
    send(encodeDnsReply(asked, emptyDnsReply(asked.recursionDesired ? DNS_RCODE.SERVFAIL : DNS_RCODE.REFUSED)));
  }

  async function resolveAndSend(
    asked: DnsQuery,
    pod: PodNetworkView | undefined,
    send: (reply: Uint8Array) => void,
    otherwise: () => Uint8Array,
  ): Promise<void> {
    let reply: Uint8Array | undefined;
    try {
      const response = await resolveAsync(asked, pod);
      reply = response && encodeDnsReply(asked, response);
    } catch (error) {
      log.warn('failed to answer a DNS query', { name: asked.question.name, error: errorMessageOf(error) });
    }
    counts[reply ? 'forwarded' : 'cluster'] += 1;
    send(reply ?? otherwise());
  }

  return { handle, forget: () => replies.clear() };
}

/** Encodes the reply in several rotations. Many programs use the first address, so each address gets to be first. */
function inTurns(asked: DnsQuery, response: DnsReply, turnsMax: number): Buffer[] {
  const { answers } = response;
  const isPlain = answers.length > 1 && answers.every(({ type }) => type === 'A' || type === 'AAAA');
  const turns = isPlain ? Math.min(answers.length, turnsMax) : 1;
  return Array.from({ length: turns }, (_, turn) => {
    const turned: Answer[] = [...answers.slice(turn), ...answers.slice(0, turn)];
    return encodeDnsReply(asked, { ...response, answers: turned });
  });
}
