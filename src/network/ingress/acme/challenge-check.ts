/**
 * Checks whether the Ingress proxies already serve an ACME challenge. The certificate authority queries an arbitrary
 * proxy only once, and a wrong response fails the validation.
 */
import { isConditionTrue } from '#src/api/object.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { AcmeChallenge } from '#src/base/ports/acme.ts';
import type { Http } from '#src/base/ports/http.ts';
import { ACME_CHALLENGE_PATH } from '#src/network/ingress/route.ts';
import { INGRESS_PORTS_ANNOTATION } from '../announce.ts';

const urlOf = (at: string, { token }: AcmeChallenge): string => `http://${at}${ACME_CHALLENGE_PATH}${token}`;

const TIMEOUT_MS = 2000;
const ANSWER_BYTES_MAX = 4096;

/** The addresses at which the nodes' proxies serve HTTP without TLS. */
function proxiesOf(nodes: readonly Node[]): string[] {
  return nodes.flatMap(({ metadata, status }) => {
    const [, port] = /^(\d+),\d+$/.exec(metadata.annotations?.[INGRESS_PORTS_ANNOTATION] ?? '') ?? [];
    const ip = status?.addresses?.find(({ type }) => type === 'InternalIP')?.address;
    if (port === undefined || ip === undefined || !isConditionTrue(status?.conditions, 'Ready')) return [];
    return [ip.includes(':') ? `[${ip}]:${port}` : `${ip}:${port}`];
  });
}

/** Counts the proxies that serve all of these challenges. */
export async function countProxiesWithChallenges(
  http: Http,
  nodes: readonly Node[],
  challenges: readonly AcmeChallenge[],
): Promise<{ answering: number; all: number }> {
  const proxies = proxiesOf(nodes);
  const answers = async (at: string, challenge: AcmeChallenge): Promise<boolean> => {
    try {
      const { status, body } = await http.fetch({
        method: 'GET',
        url: urlOf(at, challenge),
        headers: { host: challenge.host },
        isInCluster: true,
        timeoutMs: TIMEOUT_MS,
        bodyBytesMax: ANSWER_BYTES_MAX,
      });
      return status === 200 && new TextDecoder().decode(body).trim() === challenge.text;
    } catch {
      return false; // The proxy is starting or its node is stopping. The next step checks again.
    }
  };
  const each = await Promise.all(
    proxies.map(async (at) => (await Promise.all(challenges.map((one) => answers(at, one)))).every(Boolean)),
  );
  return { answering: each.filter(Boolean).length, all: proxies.length };
}
