/**
 * With ndots:5 a Pod asks for `example.com` five times, once for each domain of its search list, and each time for two types. The
 * first question is answered with what the last one would have found, behind an alias.
 */
import type { Answer, Question } from 'dns-packet';
import type { NetworkPod } from '#src/api/network-pod.ts';
import { answer, TTL_SECONDS } from './answer.ts';
import { CODE, type Reply } from './message.ts';
import type { DnsView } from './view.ts';

const SEARCHES_MAX = 32;

/** The search list of the Pod's resolv.conf, as the kubelet writes it; undefined where it is not that of the cluster. */
export function searchesOf(pod: NetworkPod, zone: string, ofMachine: readonly string[]): string[] | undefined {
  const { dnsPolicy = 'ClusterFirst', dnsConfig } = pod.spec ?? {};
  if (!dnsPolicy.startsWith('ClusterFirst')) return undefined;
  const own = [`${pod.metadata.namespace}.svc.${zone}`, `svc.${zone}`, zone];
  return [...new Set([...own, ...ofMachine, ...(dnsConfig?.searches ?? [])])].slice(0, SEARCHES_MAX);
}

/** The namespace whose Pods ask for this name first, when they look for another one. */
export function firstSearchOf({ name, type }: Question, zone: string): string | undefined {
  if (type !== 'A' && type !== 'AAAA') return undefined;
  const end = `.svc.${zone}`;
  const lower = name.toLowerCase();
  return lower.endsWith(end) ? lower.slice(0, -end.length).split('.').slice(1).at(-1) : undefined;
}

/** Undefined when nothing was found, or a resolver failed: then the client continues by itself. */
export async function searched(
  question: Question,
  searches: readonly string[],
  { view, ask }: { view: DnsView; ask: (question: Question) => Promise<Reply> },
): Promise<Reply | undefined> {
  const [first, ...others] = searches;
  const lower = question.name.toLowerCase();
  if (first === undefined || !lower.endsWith(`.${first}`)) return undefined;
  const sought = lower.slice(0, -first.length - 1);
  // The name is that of an endpoint that is not ready. The client is waiting for it, and does not mean an external name.
  if (view.service(first.split('.')[0] ?? '', sought.split('.').at(-1) ?? '') !== undefined) return undefined;
  // In the domain `.`, which systemd writes, a name is found as it stands.
  const names = [...others.map((domain) => `${sought}.${domain.toLowerCase()}`.replace(/\.+$/, '')), sought];
  // A single word is looked for in the domains only.
  for (const name of new Set(names.filter((one) => one.includes('.')))) {
    const found = answer({ ...question, name }, view);
    if (found?.code === 'NXDOMAIN') continue;
    const reply: Reply =
      found === undefined || found.next
        ? await ask(found?.next ?? { ...question, name })
        : { ...found, code: CODE.NOERROR, authoritative: true };
    if (reply.code === CODE.NXDOMAIN) continue;
    if (reply.code !== CODE.NOERROR) return undefined;
    const alias: Answer = { type: 'CNAME', name: lower, class: 'IN', ttl: TTL_SECONDS, data: name };
    return { ...reply, answers: [alias, ...(found?.next ? found.answers : []), ...reply.answers] };
  }
  return undefined;
}
