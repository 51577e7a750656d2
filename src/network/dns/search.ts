/**
 * Expands a Pod's DNS search list on the server. With ndots:5, a Pod queries `example.com` five times, once for each
 * search domain, and each time for two record types. To avoid that, the first query is answered with a CNAME to the
 * name that the search would finally have found.
 */
import type { Answer, Question } from 'dns-packet';
import type { PodNetworkView } from '#src/api/network-pod.ts';
import { DNS_TTL_SECONDS, resolveClusterName } from './answer.ts';
import { DNS_RCODE, type DnsReply } from './message.ts';
import type { DnsView } from './view.ts';

const SEARCHES_MAX = 32;

/**
 * Returns the search list that the kubelet writes to the Pod's resolv.conf; undefined if the Pod does not use the
 * cluster DNS.
 */
export function podDnsSearchList(
  pod: PodNetworkView,
  zone: string,
  ofMachine: readonly string[],
): string[] | undefined {
  const { dnsPolicy = 'ClusterFirst', dnsConfig } = pod.spec ?? {};
  if (!dnsPolicy.startsWith('ClusterFirst')) return undefined;
  const own = [`${pod.metadata.namespace}.svc.${zone}`, `svc.${zone}`, zone];
  return [...new Set([...own, ...ofMachine, ...(dnsConfig?.searches ?? [])])].slice(0, SEARCHES_MAX);
}

/** Returns the namespace whose Pods would send this query as the first step of their search list. */
export function searchNamespaceOfQuery({ name, type }: Question, zone: string): string | undefined {
  if (type !== 'A' && type !== 'AAAA') return undefined;
  const end = `.svc.${zone}`;
  const lower = name.toLowerCase();
  return lower.endsWith(end) ? lower.slice(0, -end.length).split('.').slice(1).at(-1) : undefined;
}

/**
 * Resolves a name through the rest of the Pod's DNS search list. Returns undefined if nothing was found or a resolver
 * failed, in which case the client tries the remaining domains itself.
 */
export async function resolveViaSearchList(
  question: Question,
  searches: readonly string[],
  { view, ask }: { view: DnsView; ask: (question: Question) => Promise<DnsReply> },
): Promise<DnsReply | undefined> {
  const [first, ...others] = searches;
  const lower = question.name.toLowerCase();
  if (first === undefined || !lower.endsWith(`.${first}`)) return undefined;
  const sought = lower.slice(0, -first.length - 1);
  // If the name ends in the name of an existing Service, it belongs to an endpoint that is not ready. The client is
  // waiting for that endpoint and does not mean an external name.
  if (view.service(first.split('.')[0] ?? '', sought.split('.').at(-1) ?? '') !== undefined) return undefined;
  // With the search domain `.`, which systemd writes, the name is looked up unchanged.
  const names = [...others.map((domain) => `${sought}.${domain.toLowerCase()}`.replace(/\.+$/, '')), sought];
  // A single-label name is looked up only with the search domains appended.
  for (const name of new Set(names.filter((one) => one.includes('.')))) {
    const found = resolveClusterName({ ...question, name }, view);
    if (found?.code === 'NXDOMAIN') continue;
    const reply: DnsReply =
      found === undefined || found.next
        ? await ask(found?.next ?? { ...question, name })
        : { ...found, code: DNS_RCODE.NOERROR, authoritative: true };
    if (reply.code === DNS_RCODE.NXDOMAIN) continue;
    if (reply.code !== DNS_RCODE.NOERROR) return undefined;
    const alias: Answer = { type: 'CNAME', name: lower, class: 'IN', ttl: DNS_TTL_SECONDS, data: name };
    return { ...reply, answers: [alias, ...(found?.next ? found.answers : []), ...reply.answers] };
  }
  return undefined;
}
