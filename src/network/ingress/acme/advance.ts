/** Advances one certificate: checks whether it is due, takes the next step of its order, and stores the result in its Secret. */
import { formatTime } from '#src/api/object.ts';
import type { Secret } from '#src/api/objects/namespace.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { AcmeAccount } from '#src/base/ports/acme.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Crypto } from '#src/base/ports/crypto.ts';
import type { Http } from '#src/base/ports/http.ts';
import type { EventInput } from '#src/client/event-recorder.ts';
import {
  buildCertificateSecret,
  isUserManagedSecret,
  msUntilCertificateRenewal,
  neededCertificateAction,
} from './certificate-secrets.ts';
import type { AcmeSecretStore } from './order-store.ts';
import {
  ACME_ORDERS_NAMESPACE,
  acmeOrderSecretName,
  buildAcmeOrderSecret,
  decodeSecretValue,
  msUntilAcmeOrderRetry,
  parseAcmeOrderSecret,
  type StoredAcmeOrder,
} from './orders.ts';
import type { AcmeAuthoritySettings } from './settings.ts';
import { type AcmeStepResult, beginAcmeOrder, stepAcmeOrder } from './steps.ts';
import type { DesiredCertificate } from './wanted.ts';

/** The longest time between two checks of whether a certificate is due for renewal. */
export const ACME_CHECK_INTERVAL_MS = 3_600_000;
const REMEDY = 'each name must lead to port 80 of this cluster';

export interface AcmeContext {
  clock: Clock;
  crypto: Crypto;
  http: Http;
  nodes: () => readonly Node[];
  vault: AcmeSecretStore;
  settings: AcmeAuthoritySettings;
  account: () => Promise<AcmeAccount>;
  /** Returns 0 if the rate limit allows a certificate order now, or else the time to wait. */
  turnMs: () => number;
  recordEvent: (note: EventInput) => void;
}

/** Advances one certificate by one step, and returns the time until the next check. */
export async function advanceAcmeCertificate(one: DesiredCertificate, ground: AcmeContext): Promise<number> {
  const { clock, crypto, vault, settings, recordEvent } = ground;
  const { namespace, secretName } = one;
  const target = await vault.read(namespace, secretName);
  const need = neededCertificateAction(target?.metadata, one, settings, clock.wallMs());
  if (target !== undefined && isUserManagedSecret(target, (pem) => crypto.describeCertificate(pem))) {
    const message = `Secret ${secretName} holds a certificate that Kontiki did not request, so it is not replaced; to get an ACME certificate, delete the Secret or use another name`;
    recordEvent({ type: 'Warning', reason: 'CertificateKept', message });
    return ACME_CHECK_INTERVAL_MS;
  }
  const oldPem = need === 'new' ? undefined : decodeSecretValue(target?.data?.['tls.crt']);
  if (need === 'none' && target !== undefined) {
    const restMs = msUntilCertificateRenewal(target, clock.wallMs());
    const wanted = await wantedRenewal(oldPem ?? '', ground);
    // The authority may request an earlier renewal, for example because it has to revoke the certificate. A later time
    // is ignored, because it would leave no margin for failures.
    const earlyMs = wanted === undefined ? restMs : wanted.atMs - clock.wallMs();
    if (earlyMs > 0) return Math.min(restMs, earlyMs, wanted?.againMs ?? restMs);
  }
  const stored = await vault.read(ACME_ORDERS_NAMESPACE, acmeOrderSecretName(one));
  const held = heldFor(one, settings, stored);
  const mayGoOn = held !== undefined && held.order.state.is !== 'waiting';
  const restMs = held?.order.state.is === 'waiting' ? msUntilAcmeOrderRetry(held.order.state, clock.wallMs()) : 0;
  const waitMs = mayGoOn ? 0 : restMs || ground.turnMs();
  if (waitMs > 0) return waitMs;
  const keyPem = mayGoOn ? held.keyPem : (await crypto.generateKeyPair()).privateKeyPem;
  const next = mayGoOn
    ? await stepAcmeOrder(held.order, keyPem, ground)
    : await beginAcmeOrder(draftFor(one, settings, held?.order.failures ?? 0), ground, oldPem);
  if (next.is === 'done') {
    const facts = crypto.describeCertificate(next.certificatePem);
    const kept = buildCertificateSecret(one, settings, {
      certificatePem: next.certificatePem,
      keyPem,
      facts,
      before: target,
    });
    await vault.write(kept, target);
    await vault.drop(acmeOrderSecretName(one));
    const message = `Secret ${secretName} has a certificate for ${one.names.join(', ')}, valid until ${formatTime(facts.notAfterMs)}`;
    recordEvent({ type: 'Normal', reason: 'CertificateIssued', message });
    // The next check queries the authority for its preferred renewal time.
    return Math.min(msUntilCertificateRenewal(kept, clock.wallMs()), ACME_CHECK_INTERVAL_MS);
  }
  if (next.order !== held?.order) await vault.write(buildAcmeOrderSecret(next.order, keyPem), stored);
  return next.is === 'open' ? next.againMs : reportFailure(one, next, ground);
}

/** Returns the time at which the authority wants the certificate to be renewed; undefined if it gives none. */
async function wantedRenewal(
  certificatePem: string,
  { account, crypto }: AcmeContext,
): Promise<{ atMs: number; againMs: number } | undefined> {
  try {
    const window = await (await account()).renewal?.(certificatePem);
    if (window === undefined) return undefined;
    // Pick a point in the window that differs between certificates but is stable for each.
    const part = Number.parseInt(crypto.describeCertificate(certificatePem).fingerprint.slice(0, 8), 16) / 2 ** 32;
    return { atMs: window.fromMs + part * (window.untilMs - window.fromMs), againMs: window.againMs };
  } catch {
    return undefined; // The default renewal time applies, and the next check queries again.
  }
}

/** Returns the stored order, unless it is for different names or a different authority. */
function heldFor(
  { names }: DesiredCertificate,
  { directory }: AcmeAuthoritySettings,
  stored: Secret | undefined,
): ReturnType<typeof parseAcmeOrderSecret> {
  const held = stored && parseAcmeOrderSecret(stored);
  return held?.order.directory === directory && held.order.names.join() === names.join() ? held : undefined;
}

function draftFor(
  one: DesiredCertificate,
  { directory }: AcmeAuthoritySettings,
  failures: number,
): Omit<StoredAcmeOrder, 'state'> {
  const { kind, metadata: { namespace = '', name = '' } = {} } = one.about;
  const target = `${one.namespace}/${one.secretName}`;
  return { target, names: one.names, directory, from: { kind, namespace, name }, failures };
}

function reportFailure(
  one: DesiredCertificate,
  { order, why }: Extract<AcmeStepResult, { is: 'failed' }>,
  { clock, recordEvent }: AcmeContext,
): number {
  const untilMs = order.state.is === 'waiting' ? order.state.untilMs : clock.wallMs();
  const next = `next try at ${formatTime(untilMs)}, or when Secret ${acmeOrderSecretName(one)} in ${ACME_ORDERS_NAMESPACE} is deleted`;
  const message = `no certificate for ${one.names.join(', ')}: ${why}; ${REMEDY}; ${next}`;
  recordEvent({ type: 'Warning', reason: 'CertificateFailed', message });
  return Math.max(untilMs - clock.wallMs(), 0);
}
