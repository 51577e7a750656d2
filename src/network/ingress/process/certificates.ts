/**
 * The routing table's certificates, loaded for use. Each is loaded only once, because loading is slow.
 * Read next: ../match.ts (which one a client gets).
 */
import { createHash, X509Certificate } from 'node:crypto';
import { createSecureContext, type SecureContext } from 'node:tls';
import { errorMessageOf } from '#src/base/errors.ts';
import { createSniCertificateIndex } from '#src/network/ingress/match.ts';
import { SortedRoutingEntries } from '#src/network/ingress/parts.ts';
import type { IngressCertificate, MutualTlsSettings, RoutingListener } from '#src/network/ingress/route.ts';
import { clientVerificationOptions } from './client-certificates.ts';
import { tlsContextOptions } from './protocol-options.ts';

export interface LoadedTlsCertificate {
  context: SecureContext;
  certificatePem: string;
  keyPem: string;
}

export interface ProxyCertificates {
  /**
   * Returns the certificate for a client. `name` is '' if the client names no host. `isForIngresses` is true if the
   * port serves Ingresses.
   */
  certificateFor: (port: number, isForIngresses: boolean, name: string) => LoadedTlsCertificate | undefined;
  /** Returns the TLS context for a TLS listener that terminates TLS before forwarding. */
  contextToOpen: (port: number, name: string) => SecureContext | undefined;
  /** Returns true if any host requests client certificates. */
  asksAnybody: () => boolean;
  /** The CAs that a host's clients must present a certificate from; undefined if none is requested. */
  trustFor: (port: number, isForIngresses: boolean, name: string) => MutualTlsSettings | undefined;
  /** Returns the TLS context for a host that requests client certificates. */
  askingContext: (ready: LoadedTlsCertificate, trust: MutualTlsSettings) => SecureContext;
  /** Sets the client certificate requirement with this key; undefined removes it. */
  putTrust(key: string, now: MutualTlsSettings | undefined): void;
  /** Sets the certificate with this key; undefined removes it. */
  put(key: string, now: IngressCertificate | undefined): void;
  /** Sets the current listeners. */
  serve(listeners: readonly RoutingListener[]): void;
  /** Returns why certificates are unusable or will not be trusted by clients, keyed by `SECRET` or `SECRET HOST`. */
  problems(nowMs: number): Record<string, string>;
}

/** A loaded certificate with its key, and the number of Ingresses and listeners that use it. */
interface Loaded extends LoadedTlsCertificate {
  mark: string;
  uses: number;
  facts: X509Certificate;
  /** The names in the certificate. */
  held: string[];
  /** The context for handshakes that begin with this certificate, once one was needed. */
  direct?: SecureContext;
}

interface Usable extends Omit<IngressCertificate, 'certificatePem' | 'keyPem'> {
  loaded: Loaded;
  /** The hosts for which the certificate is presented although it does not name them. */
  others: string[];
}

type Claim = IngressCertificate & { loaded?: undefined };

/** A certificate that cannot be used, with the reason. */
interface Useless {
  secret: string;
  why: string;
}

export function createProxyCertificates(hasLegacyCiphers: () => boolean): ProxyCertificates {
  const all = new Map<string, Usable | Useless>();
  const byMark = new Map<string, Loaded>();
  const claims = new Map<string, Claim>();
  const shelves = createSniCertificateIndex<Usable | Claim>(({ loaded }) => loaded?.held ?? []);
  const fallbacks = new SortedRoutingEntries<Usable>();
  const trusts = createSniCertificateIndex<MutualTlsSettings & { secret: string }>(({ names }) => names);
  const shelved = new Map<string, MutualTlsSettings & { secret: string }>();
  const asking = new WeakMap<LoadedTlsCertificate, WeakMap<MutualTlsSettings, SecureContext>>();

  function usableFrom({ certificatePem, keyPem, ...one }: IngressCertificate): Usable | Useless {
    try {
      const mark = createHash('sha256').update(certificatePem).update(keyPem).digest('base64');
      const loaded = byMark.get(mark) ?? load(certificatePem, keyPem, mark);
      byMark.set(mark, loaded);
      loaded.uses += 1;
      // A Gateway listener may have other certificates for its other hosts, so this certificate need not cover them
      // all.
      const wanted = one.listener === undefined ? one.names : [];
      const others = wanted.filter(
        (name) => name !== '' && loaded.facts.checkHost(name.replace('*', 'any')) === undefined,
      );
      return { ...one, loaded, others };
    } catch (error) {
      return { secret: one.secret, why: `its certificate and key cannot be used: ${errorMessageOf(error)}` };
    }
  }

  return {
    certificateFor: (port, isForIngresses, name) =>
      (shelves.choose({ port, isForIngresses, name }) ?? fallbacks.list[0]?.part)?.loaded,
    put(key, given) {
      shelves.put(key, undefined, claims.get(key));
      claims.delete(key);
      const now = given?.claim === undefined ? given : undefined;
      const before = all.get(key);
      const next = now && usableFrom(now);
      // Thousands of Ingresses may use one certificate, so only one copy of its text is kept.
      if (now !== undefined && next !== undefined && 'loaded' in next) {
        now.certificatePem = next.loaded.certificatePem;
        now.keyPem = next.loaded.keyPem;
      }
      if (next === undefined) all.delete(key);
      else all.set(key, next);
      const [old, usable] = [before, next].map((one) => (one !== undefined && 'loaded' in one ? one : undefined));
      shelves.put(key, isFallback(usable) ? undefined : usable, isFallback(old) ? undefined : old);
      if (given?.claim !== undefined) {
        claims.set(key, given);
        shelves.put(key, given, undefined);
      }
      if (usable !== undefined && isFallback(usable)) fallbacks.put(key, usable);
      else fallbacks.drop(key);
      if (old === undefined) return;
      old.loaded.uses -= 1;
      if (old.loaded.uses === 0) byMark.delete(old.loaded.mark);
    },
    contextToOpen(port, name) {
      const loaded = shelves.choose({ port, isForIngresses: false, name, protocol: 'tls' })?.loaded;
      if (loaded === undefined) return undefined;
      // The context lives as long as its certificate, and so would a ticket key.
      const options = tlsContextOptions({ legacyCiphers: hasLegacyCiphers(), hasTickets: false });
      return (loaded.direct ??= createSecureContext({ ...options, cert: loaded.certificatePem, key: loaded.keyPem }));
    },
    asksAnybody: () => shelved.size > 0,
    trustFor: (port, isForIngresses, name) => trusts.choose({ port, isForIngresses, name }),
    askingContext(ready, trust) {
      const known = asking.get(ready) ?? new WeakMap<MutualTlsSettings, SecureContext>();
      asking.set(ready, known);
      const { certificatePem: cert, keyPem: key } = ready;
      const made = known.get(trust) ?? createSecureContext({ cert, key, ...clientVerificationOptions(trust) });
      known.set(trust, made);
      return made;
    },
    putTrust(key, now) {
      const next = now && { ...now, secret: now.id };
      trusts.put(key, next, shelved.get(key));
      if (next === undefined) shelved.delete(key);
      else shelved.set(key, next);
    },
    serve(listeners) {
      shelves.serve(listeners);
      trusts.serve(listeners);
    },
    problems(nowMs) {
      const found: Record<string, string> = {};
      for (const one of all.values()) {
        if (one.secret === '') continue;
        // Such a certificate is presented anyway, because a browser warning tells the user more than a refused connection.
        if ('why' in one) found[one.secret] = one.why;
        else if (one.loaded.facts.validToDate.getTime() < nowMs)
          found[one.secret] = `its certificate was valid until ${one.loaded.facts.validTo}`;
        else for (const host of one.others) found[`${one.secret} ${host}`] = `its certificate is not for ${host}`;
      }
      return found;
    },
  };
}

/** Returns true if the certificate is presented when no other matches. */
const isFallback = (one: Pick<IngressCertificate, 'secret' | 'isDefault'> | undefined): boolean =>
  one?.secret === '' || one?.isDefault === true;

function load(certificatePem: string, keyPem: string, mark: string): Loaded {
  const context = createSecureContext({ cert: certificatePem, key: keyPem });
  const facts = new X509Certificate(certificatePem);
  const held = [...(facts.subjectAltName ?? '').matchAll(/DNS:([^,\s]+)/g)].map(([, name = '']) => name);
  return { mark, uses: 0, context, certificatePem, keyPem, facts, held };
}
