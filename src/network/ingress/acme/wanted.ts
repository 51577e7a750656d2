/** Finds the certificates requested by objects with the annotation `kontiki/acme: "true"`. Pure. */
import type { KubeObject } from '#src/api/object.ts';
import type { EventSubject } from '#src/client/event-recorder.ts';
import type { CertificateRequestEntry, CertificateRequester } from './requesters.ts';

export const ACME_ANNOTATION = 'kontiki/acme';

/** A certificate, and the Secret in which it is stored. */
export interface DesiredCertificate {
  namespace: string;
  secretName: string;
  /** The host names, sorted and in lower case. */
  names: string[];
  /** The object on which Events are recorded. */
  about: EventSubject;
}

export interface RejectedCertificate {
  about: EventSubject;
  message: string;
}

export const requestsAcmeCertificate = ({ metadata }: KubeObject): boolean =>
  metadata?.annotations?.[ACME_ANNOTATION]?.toLowerCase() === 'true';

const HOW =
  'a name with * needs a certificate from elsewhere: cert-manager gets it by DNS, or put yours into the Secret';

/**
 * Lists the desired and the rejected certificates. `requesters` must contain all objects served here, because a host name
 * belongs to the namespace that used it first.
 */
export function findDesiredCertificates(requesters: readonly CertificateRequester[]): {
  wanted: DesiredCertificate[];
  refused: RejectedCertificate[];
} {
  const asking = requesters.filter(requestsAcmeCertificate);
  const owners = ownersOf(requesters, new Set(asking.flatMap(({ entries }) => entries.flatMap(({ names }) => names))));
  const wanted = new Map<string, DesiredCertificate>();
  const refused: RejectedCertificate[] = [];
  for (const requester of asking) {
    const { apiVersion, kind, metadata, entries, needs } = requester;
    const { namespace = '' } = metadata;
    const about: EventSubject = { apiVersion, kind, metadata };
    if (entries.length === 0) refused.push({ about, message: `${ACME_ANNOTATION} needs ${needs}` });
    for (const entry of entries) {
      const problem = problemOf(entry, namespace, owners);
      if (problem !== undefined) {
        refused.push({ about, message: `${entry.field}${problem}` });
        continue;
      }
      const key = `${namespace}/${entry.secretName}`;
      const before = wanted.get(key);
      // If several objects of a namespace share a Secret, its certificate covers the names of all of them.
      const names = [...new Set([...(before?.names ?? []), ...entry.names])].toSorted();
      wanted.set(key, { namespace, secretName: entry.secretName, names, about: before?.about ?? about });
    }
  }
  return { wanted: [...wanted.values()], refused };
}

function problemOf(
  { names, problem }: CertificateRequestEntry,
  namespace: string,
  owners: ReadonlyMap<string, CertificateRequester>,
): string | undefined {
  if (names.some((name) => name.includes('*'))) return `: ${HOW}`;
  if (problem !== undefined) return ` ${problem}`;
  const isOwner = ({ metadata, sharedWith = [] }: CertificateRequester): boolean =>
    metadata.namespace === namespace || sharedWith.includes(namespace);
  const foreign = names.find((name) => {
    const owner = owners.get(name);
    return owner !== undefined && !isOwner(owner);
  });
  const owner = owners.get(foreign ?? '');
  return owner && `: ${foreign} belongs to an older ${owner.kind} of namespace ${owner.metadata.namespace}`;
}

/**
 * Maps each host name to the oldest object that uses it. Only that object's namespace may get a certificate and private
 * key for the name.
 */
function ownersOf(
  requesters: readonly CertificateRequester[],
  names: ReadonlySet<string>,
): Map<string, CertificateRequester> {
  const owners = new Map<string, CertificateRequester>();
  if (names.size === 0) return owners;
  for (const requester of requesters)
    for (const name of requester.hosts) {
      if (!names.has(name)) continue;
      const before = owners.get(name);
      if (before === undefined || ageOf(requester) < ageOf(before)) owners.set(name, requester);
    }
  return owners;
}

const ageOf = ({ metadata }: CertificateRequester): string =>
  `${metadata.creationTimestamp ?? ''} ${metadata.namespace ?? ''}/${metadata.name ?? ''}`;
