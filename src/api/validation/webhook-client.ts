/**
 * Validation rules for the address and review versions of admission and conversion webhooks. Source: Kubernetes 1.36
 * apiserver/pkg/util/webhook.
 */
import { dns1035LabelErrors, dns1123SubdomainErrors } from '../names.ts';
import type { WebhookClientConfig } from '../objects/admission.ts';
import { WEBHOOK_REVIEW_VERSIONS } from '../review-versions.ts';
import type { ValidationCauses } from './causes.ts';

export function validateWebhookReviewVersions(
  causes: ValidationCauses,
  field: string,
  versions: readonly string[],
): void {
  const seen = new Set<string>();
  for (const [index, version] of versions.entries()) {
    if (seen.has(version)) causes.invalid(`${field}[${index}]`, version, 'duplicate version');
    else causes.invalidEach(`${field}[${index}]`, version, dns1035LabelErrors(version));
    seen.add(version);
  }
  if (!WEBHOOK_REVIEW_VERSIONS.some((known) => seen.has(known))) {
    causes.invalid(field, versions, `must include at least one of ${WEBHOOK_REVIEW_VERSIONS.join(', ')}`);
  }
}

export function validateWebhookClientConfig(
  causes: ValidationCauses,
  field: string,
  config: WebhookClientConfig,
): void {
  const { url, service } = config;
  if ((url === undefined) === (service === undefined)) {
    causes.required(field, 'exactly one of url or service is required');
    return;
  }
  if (url !== undefined) validateUrl(causes, `${field}.url`, url);
  if (service === undefined) return;
  if (!service.name) causes.required(`${field}.service.name`, 'service name is required');
  if (!service.namespace) causes.required(`${field}.service.namespace`, 'service namespace is required');
  const port = service.port ?? 443;
  if (port < 1 || port > 65_535) {
    causes.invalid(`${field}.service.port`, port, 'port is not valid: must be between 1 and 65535, inclusive');
  }
  validatePath(causes, `${field}.service.path`, service.path ?? '');
}

/** Validates a webhook's service path. An empty path means the root, since Go clients send it for an omitted path. */
function validatePath(causes: ValidationCauses, field: string, path: string): void {
  if (path === '' || path === '/') return;
  if (!path.startsWith('/')) {
    causes.invalid(field, path, "must start with a '/'");
    return;
  }
  const segments = path.slice(1).replace(/\/$/, '').split('/');
  for (const [index, segment] of segments.entries()) {
    if (segment === '') causes.invalid(field, path, `segment[${index}] may not be empty`);
    else
      for (const wrong of dns1123SubdomainErrors(segment)) causes.invalid(field, path, `segment[${index}]: ${wrong}`);
  }
}

function validateUrl(causes: ValidationCauses, field: string, text: string): void {
  const form = 'desired format: https://host[/path]';
  const url = URL.parse(text);
  if (url === null) {
    causes.invalid(field, text, `must be a valid URL; ${form}`);
    return;
  }
  if (url.protocol !== 'https:') {
    const scheme = JSON.stringify(url.protocol.slice(0, -1));
    causes.invalid(field, scheme, `'https' is the only allowed URL scheme; ${form}`);
  }
  if (url.host === '') causes.invalid(field, url.host, `host must be specified; ${form}`);
  if (url.username !== '' || url.password !== '') {
    causes.invalid(field, text, 'user information is not permitted in the URL');
  }
  if (url.hash !== '') causes.invalid(field, url.hash.slice(1), 'fragments are not permitted in the URL');
  if (url.search !== '') causes.invalid(field, url.search.slice(1), 'query parameters are not permitted in the URL');
}
