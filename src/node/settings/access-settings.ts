/**
 * The rows of the settings `authentication`, `authorization`, `podSecurity` and `audit`. A node opens no files by
 * itself, so the CLI has replaced each setting that names a file by a setting with its content. Pure.
 */
import type { PodSecurityMode, PodSecuritySettings } from '#src/api/pod-security.ts';
import { JWT_SIGNING_ALGORITHMS } from '#src/base/ports/web-keys.ts';
import {
  createValidator,
  enumValidator,
  integerRangeValidator,
  invalidFieldError,
  listValidator,
  mappingValidator,
  mapValidator,
  nonEmptyTextValidator,
  textValidator,
} from '#src/base/validators.ts';
import { AUDIT_LOG_DEFAULTS } from '#src/server/apiserver/audit/log-file.ts';
import { parseAuditPolicy } from '#src/server/apiserver/audit/policy.ts';
import {
  isPodSecurityVersion,
  POD_SECURITY_DEFAULTS,
  POD_SECURITY_LEVELS,
} from '#src/server/registry/admission/pod-security-policy.ts';
import type { ReviewWebhookServer } from '#src/server/registry/config.ts';
import { settingSection } from './setting-row.ts';

const TEXT = nonEmptyTextValidator;

const isIssuerUrl = (text: string): boolean => URL.canParse(text) && /^https:\/\/[^?#]*$/.test(text);
const isScope = (one: unknown): boolean => typeof one === 'string' && /^[\x21\x23-\x5b\x5d-\x7e]+$/.test(one);

const OIDC_SECTION = settingSection(
  {
    issuerUrl: {
      check: textValidator(isIssuerUrl, 'an https:// address without ? and #, exactly as the issuer writes it'),
      required: true,
      doc: '`https://` URL, exactly as in the claim `iss`',
    },
    clientId: {
      check: textValidator((text) => text !== '', "this cluster's name at the issuer"),
      required: true,
      doc: 'must be in the claim `aud`',
    },
    usernameClaim: { check: TEXT, default: 'sub', doc: 'an `email` must be verified' },
    usernamePrefix: { check: TEXT, defaultText: 'issuer and `#`; none for `email`', doc: '`-` for none' },
    groupsClaim: { check: TEXT, doc: 'the claim with a group, or a list of groups' },
    groupsPrefix: { check: TEXT, doc: 'put before each group' },
    requiredClaims: { check: mapValidator(TEXT), default: {}, doc: '`{ NAME: TEXT }`; the values must match exactly' },
    signingAlgorithms: {
      check: listValidator(enumValidator(JWT_SIGNING_ALGORITHMS), { min: 1 }),
      default: ['RS256'],
      doc: 'also RS384, RS512, ES256 to ES512, PS256 to PS512',
    },
    caFile: { check: TEXT, defaultText: "the system's CAs", doc: 'PEM file, read when the node starts' },
    authorityPem: { check: TEXT },
    clientSecretFile: { check: TEXT, doc: 'for the dashboard, if the issuer needs a client secret' },
    clientSecret: { check: TEXT },
    scopes: {
      check: createValidator<string[]>(
        (value) => Array.isArray(value) && value.includes('openid') && value.every(isScope),
        'a list with openid in it, such as [openid, email, groups]',
      ),
      defaultText: '`[openid, profile, email]`',
      doc: 'for the dashboard; some issuers also need `groups`',
    },
  },
  (oidc) => ({ groupsPrefix: '', ...oidc }),
);

function webhookServer(value: unknown, field: string): ReviewWebhookServer {
  const want = 'a file that names the server of the webhook, in the form of a kubeconfig';
  if (value === undefined) throw invalidFieldError(field.replace(/server$/, 'kubeconfigFile'), value, want);
  const server = mappingValidator(value, field);
  return { ...server, url: TEXT(server['url'], `${field}.url`) };
}

const WEBHOOK_ROWS = {
  kubeconfigFile: { check: TEXT, doc: 'a kubeconfig that names the [webhook](api-server.md#webhooks)' },
  server: { check: webhookServer, required: true },
} as const;

/** A cached answer must outlive the request that asked for it, hence the minimum. */
const cacheTime = (seconds: number, doc: string) => ({ check: integerRangeValidator(5, 3600), default: seconds, doc });

export const AUTHENTICATION_SECTION = settingSection({
  oidc: { check: OIDC_SECTION, doc: 'sign-in with [OpenID](#openid)' },
  webhook: {
    check: settingSection({ ...WEBHOOK_ROWS, cacheSeconds: cacheTime(120, 'how long its answers are cached') }),
  },
});

export const AUTHORIZATION_SECTION = settingSection({
  webhook: {
    check: settingSection({
      ...WEBHOOK_ROWS,
      allowedCacheSeconds: cacheTime(300, 'how long a permission is cached'),
      refusedCacheSeconds: cacheTime(30, 'how long a refusal is cached'),
    }),
  },
});

const level = (mode: PodSecurityMode, effect: string) => ({
  check: enumValidator(POD_SECURITY_LEVELS),
  default: POD_SECURITY_DEFAULTS.defaults[mode].level,
  doc: `the level whose violations are ${effect}`,
});
const version = (mode: PodSecurityMode) => ({
  check: textValidator(isPodSecurityVersion, 'latest, or a version such as v1.36'),
  default: POD_SECURITY_DEFAULTS.defaults[mode].version,
  doc: 'or a version such as `v1.36`',
});
const exempt = (what: string) => ({ check: listValidator(TEXT), default: [], doc: `${what} that are not checked` });

/** The form is that of Kubernetes' PodSecurityConfiguration. */
export const POD_SECURITY_SECTION = settingSection(
  {
    defaults: {
      default: {},
      check: settingSection({
        enforce: level('enforce', 'refused'),
        'enforce-version': version('enforce'),
        audit: level('audit', 'noted in the audit log'),
        'audit-version': version('audit'),
        warn: level('warn', 'answered with a warning'),
        'warn-version': version('warn'),
      }),
    },
    exemptions: {
      default: {},
      check: settingSection({
        usernames: exempt('users'),
        runtimeClasses: exempt('runtime classes'),
        namespaces: exempt('namespaces'),
      }),
    },
  },
  ({ defaults, exemptions }): PodSecuritySettings => {
    const policy = (mode: PodSecurityMode) => ({ level: defaults[mode], version: defaults[`${mode}-version`] });
    return { defaults: { enforce: policy('enforce'), audit: policy('audit'), warn: policy('warn') }, exemptions };
  },
);

export const AUDIT_SECTION = settingSection({
  policyFile: {
    check: TEXT,
    flag: { name: 'audit-policy-file', value: 'FILE', meaning: 'the audit policy (audit.k8s.io/v1 Policy)' },
    doc: 'the policy of the [audit log](../access.md#audit); without it nothing is recorded',
  },
  policy: { check: parseAuditPolicy, required: true },
  maxSizeMb: {
    check: integerRangeValidator(1, 10_000),
    default: AUDIT_LOG_DEFAULTS.maxSizeMb,
    flag: { name: 'audit-log-maxsize', value: 'MB', meaning: 'maximum size of an audit log file' },
    doc: 'the size at which the file is rotated',
  },
  maxBackups: {
    check: integerRangeValidator(0, 1000),
    default: AUDIT_LOG_DEFAULTS.maxBackups,
    flag: { name: 'audit-log-maxbackup', value: 'COUNT', meaning: 'number of old audit log files to keep' },
    doc: 'how many old files are kept',
  },
  maxAgeDays: {
    check: integerRangeValidator(0, 3650),
    default: AUDIT_LOG_DEFAULTS.maxAgeDays,
    flag: { name: 'audit-log-maxage', value: 'DAYS', meaning: 'maximum age of old audit log files' },
    doc: 'how long old files are kept',
  },
});
