/**
 * Lets the original URL reach a login service that `auth-url` names by its public host. That request passes a proxy of the cluster
 * again, which drops a client's `X-Original-URL`. The service would then judge its own host, which is usually open to all.
 *
 * So the first proxy signs those fields, and the second one passes on what is signed. The sender's address would prove nothing: the
 * request may come through a balancer, and Pods share their node's address. Nor may the first proxy look the host up in its own
 * routing table, since a tenant could then capture an outside login service by writing an Ingress for its name.
 */
import { createHmac, timingSafeEqual } from 'node:crypto';
import { type HttpHeaderField, OutgoingHeaderFields } from '#src/network/ingress/head.ts';
import type { LoginSigningKey } from '#src/network/ingress/messages.ts';
import { headerField, type ProxyRequest, requestFieldValue } from '../downstream.ts';
import type { UpstreamPodRequest } from '../pod-link.ts';

/** Its value is the cluster's mark, and one signature for each valid key, with spaces between them. */
export const LOGIN_SIGNATURE_FIELD = 'x-kontiki-login';
/** Servers learn of a new key one after another, so the former one stays valid for this long. */
const FORMER_KEY_MS = 60_000;

const signedAmong = (fields: readonly HttpHeaderField[]): HttpHeaderField[] =>
  fields.filter(({ key }) => key === 'x-original-url' || key === 'x-original-uri');

export class LoginSigner {
  #current: LoginSigningKey | undefined;
  #former: { secret: string; untilMs: number } | undefined;

  use(key: LoginSigningKey): void {
    if (this.#current !== undefined && this.#current.secret !== key.secret)
      this.#former = { secret: this.#current.secret, untilMs: performance.now() + FORMER_KEY_MS };
    this.#current = key;
  }

  sign(request: UpstreamPodRequest): UpstreamPodRequest {
    const { list } = request.fields;
    const signed = signedAmong(list);
    if (this.#current === undefined || signed.length === 0) return request;
    const value = [this.#current.cluster, ...this.#signaturesOf(request.host, signed)].join(' ');
    return { ...request, fields: new OutgoingHeaderFields([...list, headerField(LOGIN_SIGNATURE_FIELD, value)]) };
  }

  /**
   * Returns `more`, and the fields of the request that a proxy of this cluster has signed. Throws if the signature is wrong: to drop
   * the fields would admit any visitor whose URL is changed on the way.
   */
  withSignedFields(request: ProxyRequest, more: readonly HttpHeaderField[]): readonly HttpHeaderField[] {
    const value = requestFieldValue(request, LOGIN_SIGNATURE_FIELD);
    if (value === undefined) return more;
    const [cluster, ...given] = value.split(' ', 3);
    if (cluster !== this.#current?.cluster) return more;
    const signed = signedAmong(request.fields);
    const right = this.#signaturesOf(request.authority, signed).map((one) => Buffer.from(one));
    const isRight = (one: Buffer): boolean =>
      right.some((own) => own.length === one.length && timingSafeEqual(own, one));
    if (!given.some((one) => isRight(Buffer.from(one))))
      throw new Error('auth-url: Host or X-Original-URL was changed on the way here; name the login by its Service');
    return [...more, ...signed];
  }

  /** The host is signed too, so that an outside login service cannot use a signature at a site of the cluster. */
  #signaturesOf(authority: string, signed: readonly HttpHeaderField[]): string[] {
    const host = authority.toLowerCase().replace(/\.?(?::\d+)?$/, '');
    const text = [host, ...signed.map(({ key, value }) => `${key}:${value}`).toSorted()].join('\n');
    const former = performance.now() < (this.#former?.untilMs ?? 0) ? this.#former : undefined;
    return [this.#current, former].flatMap((key) =>
      key === undefined ? [] : createHmac('sha256', key.secret).update(text).digest('base64url'),
    );
  }
}
