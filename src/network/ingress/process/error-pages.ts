/**
 * Replaces responses that have certain statuses with responses from another Service, as the annotation
 * `custom-http-errors` specifies. It sits between the client and the exchange with the Pod, only for routes with that
 * annotation.
 */
import { OutgoingHeaderFields } from '#src/network/ingress/head.ts';
import type { ErrorPages, IngressRoute } from '#src/network/ingress/route.ts';
import {
  headerField,
  requestFieldValue,
  type ProxyResponseHead,
  type DownstreamClient,
  type ProxyExchange,
  type RequestFieldMemo,
  type ConnectionOrigin,
} from './downstream.ts';
import { ForwardedExchange, type ProxyForwardContext } from './forward.ts';
import type { ForwardRequestOptions } from './forward-order.ts';

/** The routes to the error page Services. Each is created once, because the balancer caches by route. */
const routes = new WeakMap<ErrorPages, IngressRoute>();

export class CustomErrorPageExchange implements DownstreamClient, ProxyExchange {
  readonly #ground: ProxyForwardContext;
  readonly #order: ForwardRequestOptions;
  readonly #pages: ErrorPages;
  readonly #downstream: DownstreamClient;
  readonly #first: ProxyExchange;
  /** The exchange with the error page Service. Once it exists, the Pod's output is dropped. */
  #page: ProxyExchange | undefined;

  constructor(ground: ProxyForwardContext, order: ForwardRequestOptions, pages: ErrorPages) {
    this.#ground = ground;
    this.#order = order;
    this.#pages = pages;
    this.#downstream = order.downstream;
    this.#first = new ForwardedExchange(ground, { ...order, downstream: this });
  }

  get origin(): ConnectionOrigin {
    return this.#downstream.origin;
  }

  get memo(): RequestFieldMemo {
    return this.#downstream.memo;
  }

  get unreadBytes(): number {
    return this.#downstream.unreadBytes;
  }

  get progressMs(): number {
    return this.#downstream.progressMs;
  }

  begin(answer: ProxyResponseHead): void {
    if (!this.#pages.statuses.includes(answer.status)) {
      this.#downstream.begin(answer);
      return;
    }
    const { request, sent, route } = this.#order;
    const more = [
      headerField('X-Code', String(answer.status)),
      headerField('X-Format', requestFieldValue(request, 'accept') ?? ''),
      headerField('X-Original-URI', request.target),
      ...this.#pages.fields.map(({ name, value }) => headerField(name, value)),
    ];
    const names = new Set(more.map(({ key }) => key));
    // Drop the `content-` fields, because the original Pod has consumed any body.
    const kept = sent.fields.list.filter(({ key }) => !names.has(key) && !key.startsWith('content-'));
    this.#page = new ForwardedExchange(this.#ground, {
      ...this.#order,
      request: { ...request, method: request.method === 'HEAD' ? 'HEAD' : 'GET', length: 0, upgrade: undefined },
      route: routeTo(this.#pages, route),
      sent: {
        ...sent,
        method: request.method === 'HEAD' ? 'HEAD' : 'GET',
        target: request.target.replace(/^[^?]*/, '/'),
        length: 0,
        upgrade: undefined,
        fields: new OutgoingHeaderFields([...kept, ...more]),
      },
      // The request is logged only once, with the status that the original Pod returned.
      done: () => undefined,
    });
  }

  write(slice: Buffer): boolean {
    return this.#page !== undefined || this.#downstream.write(slice);
  }

  flush(): boolean {
    return this.#page !== undefined || this.#downstream.flush();
  }

  end(...[trailers, onSent]: Parameters<DownstreamClient['end']>): void {
    if (this.#page === undefined) this.#downstream.end(trailers, onSent);
    else onSent?.();
  }

  inform(status: number, fields: OutgoingHeaderFields): void {
    const { inform } = this.#downstream as Partial<Pick<CustomErrorPageExchange, 'inform'>>;
    if (this.#page === undefined) inform?.call(this.#downstream, status, fields);
  }

  break(): void {
    if (this.#page === undefined) this.#downstream.break();
  }

  pause(): void {
    this.#downstream.pause();
  }

  resume(): void {
    this.#downstream.resume();
  }

  goOn(): void {
    this.#downstream.goOn();
  }

  body(slice: Buffer): void {
    this.#first.body(slice);
  }

  bodyDone(...trailers: Parameters<ProxyExchange['bodyDone']>): void {
    this.#first.bodyDone(...trailers);
  }

  drained(): void {
    (this.#page ?? this.#first).drained();
  }

  gone(): void {
    this.#first.gone();
    this.#page?.gone();
  }
}

function routeTo(pages: ErrorPages, { from, host, path, handling }: IngressRoute): IngressRoute {
  const { strictTransport } = handling;
  const made = routes.get(pages) ?? {
    from,
    host,
    path,
    backends: [{ pool: pages.pool, weight: 1 }],
    handling: strictTransport === undefined ? {} : { strictTransport },
  };
  routes.set(pages, made);
  return made;
}
