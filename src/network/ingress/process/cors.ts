/** The CORS headers: they tell browsers which pages of other origins may send requests here. */
import type { HttpHeaderField } from '#src/network/ingress/head.ts';
import type { CorsSettings, IngressRoute } from '#src/network/ingress/route.ts';
import { headerField, type ProxyRequest, requestFieldValue } from './downstream.ts';

/**
 * Whether a request is a CORS preflight. For Ingresses, every OPTIONS request from an allowed origin is treated as one, as
 * in ingress-nginx.
 */
export function isCorsPreflight(route: IngressRoute, request: ProxyRequest): boolean {
  const { cors } = route.handling;
  if (cors === undefined || request.method !== 'OPTIONS') return false;
  const origin = requestFieldValue(request, 'origin');
  if (route.listener === undefined)
    return cors.origins.some((one) => one === '*' || isOrigin(one, origin ?? '', false));
  return origin !== undefined && requestFieldValue(request, 'access-control-request-method') !== undefined;
}

export function corsResponseFields(cors: CorsSettings, request: ProxyRequest, isGateway: boolean): HttpHeaderField[] {
  const origin = requestFieldValue(request, 'origin');
  if (origin === undefined) return [];
  const isAnybody = cors.origins.includes('*');
  if (!isAnybody && !cors.origins.some((one) => isOrigin(one, origin, isGateway))) return [];
  // Browsers do not accept `*` together with credentials.
  const isNamed = !isAnybody || cors.hasCredentials;
  const fields = [headerField('Access-Control-Allow-Origin', isNamed ? origin : '*')];
  if (isNamed) fields.push(headerField('Vary', 'Origin'));
  if (cors.hasCredentials) fields.push(headerField('Access-Control-Allow-Credentials', 'true'));
  if (cors.exposed !== undefined) fields.push(headerField('Access-Control-Expose-Headers', cors.exposed));
  if (request.method !== 'OPTIONS') return fields;
  const allow = (what: string, wanted: string | undefined, given: string): void => {
    if (wanted !== undefined)
      fields.push(headerField(`Access-Control-Allow-${what}`, given === '*' && cors.hasCredentials ? wanted : given));
  };
  allow('Methods', requestFieldValue(request, 'access-control-request-method'), cors.methods);
  allow('Headers', requestFieldValue(request, 'access-control-request-headers'), cors.headers);
  fields.push(headerField('Access-Control-Max-Age', String(cors.maxAgeSeconds)));
  return fields;
}

const LABEL = /^[\w-]+$/;
const LABELS = /^[\w-]+(?:\.[\w-]+)*(?::\d+)?$/;

/**
 * Returns true if an origin matches a pattern. In `https://*.shop.example`, the star covers one label for Ingresses and
 * any number for Gateways.
 */
function isOrigin(pattern: string, origin: string, isGateway: boolean): boolean {
  const star = pattern.indexOf('*');
  if (star < 0) return pattern === origin;
  const before = pattern.slice(0, star);
  const after = pattern.slice(star + 1);
  if (!origin.startsWith(before) || !origin.endsWith(after)) return false;
  return (isGateway ? LABELS : LABEL).test(origin.slice(before.length, origin.length - after.length));
}
