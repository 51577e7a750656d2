/**
 * Routes outside traffic to Services: turns Ingresses and Gateways into a routing table for this node's proxy, which is
 * a separate process. The proxy runs only while there is a table. The leader's node also writes the status of
 * Ingresses, and Events about their problems.
 * Owns: when a table is built, and where its results are reported.
 * Imports: base, ports, api, the node's cache and a Client. Never: sockets; only process/ has them, and runs separately.
 * Read next: object-cache.ts (what is watched), table.ts (the pure part), gateway/gateway.ts, announce.ts, keeper.ts,
 * process/proxy.ts.
 */
import { BoundedCache, MIB } from '#src/base/bounded-cache.ts';
import type { Acme, AcmeAccount } from '#src/base/ports/acme.ts';
import type { MetadataOnlyObject, ServerCache } from '#src/client/cache.ts';
import type { Client } from '#src/client/client.ts';
import { readClusterSettingsSection } from '#src/client/cluster-settings.ts';
import { createCertificateMetricsWriter } from './certificate-expiry.ts';
import { createDebouncedApplier } from '#src/network/applier.ts';
import type { Clock, Timer } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Random } from '#src/base/ports/random.ts';
import type { HelperProcesses } from '#src/base/ports/companions.ts';
import type { Crypto } from '#src/base/ports/crypto.ts';
import type { Http } from '#src/base/ports/http.ts';
import { type AcmeSecretStore, createAcmeSecretStore } from './acme/order-store.ts';
import { certificateRequesterOfIngress } from './acme/requesters.ts';
import { type AcmeAuthoritySettings, parseAcmeSettings } from './acme/settings.ts';
import { type DesiredCertificate, findDesiredCertificates, type RejectedCertificate } from './acme/wanted.ts';
import { INGRESS_READS_AGENTS_ANNOTATION, ingressAgentsOf } from './agents.ts';
import {
  createIngressPortsAnnotationWriter,
  INGRESS_ADDRESSES_ANNOTATION,
  INGRESS_FAILED_PORTS_ANNOTATION,
  INGRESS_PORTS_ANNOTATION,
} from './announce.ts';
import { createGatewayController } from './gateway/gateway.ts';
import { createIngressStatusWriter } from './keeper.ts';
import { RoutingTableChangeTracker } from './pending-changes.ts';
import { HSTS_HEADER_DEFAULT, type IngressSettings } from './messages.ts';
import type { IngressCertificate } from './route.ts';
import { createIngressProxySupervisor, type IngressProxySupervisor } from './runner.ts';
import { createIngressObjectCache } from './object-cache.ts';
import { isApiError } from '#src/api/api-error.ts';
import type { Node } from '#src/api/objects/node.ts';
import {
  createEventRecorder,
  type EventInput,
  type EventRecorder,
  type EventSubject,
} from '#src/client/event-recorder.ts';
import type { Informer } from '#src/client/informer.ts';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { advanceAcmeCertificate, ACME_CHECK_INTERVAL_MS, type AcmeContext } from './acme/advance.ts';
import { ACME_ORDERS_NAMESPACE, acmeOrderSecretName, decodeSecretValue, isAcmeOrderSecret } from './acme/orders.ts';
import type { ProbeTarget } from '#src/base/ports/prober.ts';
import { SELF_TEST_HOST } from './route.ts';
import { createSiteVisitor, type SiteVisitor } from './visits/schedule.ts';
import type { UsualAnswersFile } from './visits/usual-answers.ts';
import { SITE_ADDRESS_ANNOTATION } from '../site-address/claims.ts';
import { isNodeSilent } from '../node-facts.ts';

/** Bounds the annotation. */
const FAILED_PORTS_MAX = 64;
/** The resync interval, which is the same as for the Service rules. Nothing is sent if nothing has changed. */
const REPAIR_MS = 60_000;
/**
 * The longest time that the first table waits for the Gateways to be listed, while the proxy of the node's previous
 * process keeps serving them.
 */
const GATEWAYS_MS_MAX = 10_000;
const FALLBACK_DAYS = 3650;
/** The key of the self-signed fallback certificate. It sorts after the keys of Ingress certificates. */
const SELF_SIGNED = '~';

export interface IngressController {
  start(): void;
  /**
   * Stops the controller. With `isRestart`, the proxy keeps serving until the node's next process has started its own.
   */
  stop(isRestart?: boolean): void;
  /** The metrics of the proxy, for /metrics. */
  metricsText(): string;
  query: IngressProxySupervisor['query'];
  setLoginKey: IngressProxySupervisor['setLoginKey'];
  visits: Pick<SiteVisitor, 'reports' | 'visitSoon' | 'hasSites'>;
  /** Adds the judge's verdicts on the sites to these metrics. */
  publishVerdicts(text: () => string): void;
  /** Returns a probe request that this node's proxy must answer; undefined if no proxy is supposed to be listening. */
  probeTarget(): ProbeTarget | undefined;
}

export interface IngressControllerOptions {
  cache: ServerCache;
  client: Client;
  clock: Clock;
  log: Log;
  random: Random;
  crypto: Crypto;
  companions: HelperProcesses;
  usualAnswers: UsualAnswersFile;
  /**
   * The dependencies for ordering certificates. Without them, users and other programs must provide all certificates.
   */
  acme?: { port: Acme; http: Http; client: Client } | undefined;
  nodeName: string;
  /** The address at which this node accepts clients. */
  host: string;
  /** The address pool for load balancers. Each Gateway gets one address from it. */
  pool?: readonly string[];
  settings?: IngressSettings | undefined;
  /** Called when the proxy has opened its ports, or has been stopped. */
  onPorts?: (() => void) | undefined;
  onLeadership: (handle: (term: number | undefined) => void) => () => void;
}

export function createIngressController(options: IngressControllerOptions): IngressController {
  const { client, clock, crypto, nodeName, pool = [] } = options;
  const log = options.log.scope('ingress');
  const ledger = new RoutingTableChangeTracker();
  const certificateMetrics = createCertificateMetricsWriter(crypto);
  const { defaultCertificate, strictTransport = HSTS_HEADER_DEFAULT, ...settings } = options.settings ?? {};
  const stock = createIngressObjectCache({
    ...options,
    defaultCertificate,
    strictTransport,
    put: (kind, key, part) => ledger.put('ingresses', kind, key, part),
  });
  const { services, slices, nodes, secrets, sites } = stock;
  let fallback: IngressCertificate | undefined;
  let ports: string | undefined;
  let addresses: string | undefined;
  /**
   * The ports of the node's previous process. The first table serves the Gateways on these ports, because the handover
   * would otherwise close them.
   */
  let formerPorts: string | undefined;
  let gatewaysWait: Timer | undefined;
  let leaveNodes: (() => void) | undefined;

  const keeper = createIngressStatusWriter({ ...options, log, nodes: () => nodes.list() });
  const certificates =
    options.acme &&
    createCertificates({
      ...options,
      ...options.acme,
      acme: options.acme.port,
      log,
      secrets,
      nodes: () => nodes.list(),
    });
  const announcer = createIngressPortsAnnotationWriter({
    client,
    clock,
    log,
    nodes,
    nodeName,
    annotation: INGRESS_PORTS_ANNOTATION,
    what: 'the published Ingress ports of this node',
  });
  let failedPorts: string | undefined;
  const announce = (): void =>
    announcer.say(ports, {
      [INGRESS_ADDRESSES_ANNOTATION]: addresses,
      [INGRESS_FAILED_PORTS_ANNOTATION]: ports && failedPorts,
      [INGRESS_READS_AGENTS_ANNOTATION]: ports && 'true',
      // A server that no longer has the setting withdraws its claim.
      ...(settings.siteAddress === undefined && { [SITE_ADDRESS_ANNOTATION]: undefined }),
    });
  const runner = createIngressProxySupervisor({
    companions: options.companions,
    clock,
    log,
    ledger,
    host: options.host,
    settings,
    onPorts(found, listed) {
      ports = found;
      addresses = listed.join() || undefined;
      formerPorts = undefined;
      announce();
      options.onPorts?.();
      // The routing table is rebuilt, because Gateway listeners may use the same ports.
      applier.changed();
    },
    onListeners(problems) {
      gateways.noteListeners(problems);
      failedPorts = Object.keys(problems).slice(0, FAILED_PORTS_MAX).join() || undefined;
      if (ports !== undefined) announce();
    },
    onCertificates: (problems) => keeper.noteCertificates(problems),
  });
  const visits = visitorOf(options, ledger, runner);
  let verdictsText = (): string => '';
  const applier = createDebouncedApplier({
    clock,
    log,
    what: 'the Ingress routing table',
    repairMs: REPAIR_MS,
    apply,
    problem: {
      part: 'ingress-routes',
      effect: 'Changes of Ingresses and Gateways have no effect on this node.',
      needsLeader: true,
    },
  });
  const gateways = createGatewayController({
    ...options,
    log,
    ledger,
    services,
    slices,
    nodes,
    secrets,
    pool,
    changed: () => applier.changed(),
  });

  async function apply(): Promise<void> {
    keeper.keep(await stock.advance());
    const hasGateways = await gateways.advance(ports ?? formerPorts);
    if (gatewaysWait !== undefined && !gateways.isKnown()) return;
    // Until the Gateways have been listed, their certificate orders must not be dropped.
    if (gateways.isKnown())
      certificates?.want(() =>
        findDesiredCertificates([
          ...Array.from(sites.ingresses(), certificateRequesterOfIngress),
          ...gateways.requesters(),
        ]),
      );
    // The sites' address is held from the first day, so that it can be tested before a site depends on it.
    const isNeeded = sites.size > 0 || hasGateways || settings.siteAddress !== undefined;
    if (isNeeded && fallback === undefined)
      ledger.put('ingresses', 'certificates', SELF_SIGNED, (fallback = await selfSigned(crypto)));
    runner.use(isNeeded);
    visits.changed();
    if (isNeeded) return;
    formerPorts = undefined;
    announce();
  }

  function follow(): void {
    formerPorts = nodes.get(undefined, nodeName)?.metadata.annotations?.[INGRESS_PORTS_ANNOTATION];
    // If no new proxy has opened its ports in time, the previous process's ports are no longer announced.
    if (formerPorts !== undefined)
      gatewaysWait = clock.after(GATEWAYS_MS_MAX, () => {
        gatewaysWait = undefined;
        announce();
        applier.changed();
      });
    stock.follow({ tableChanged: () => applier.changed(), statusChanged: (ingress) => keeper.saw(ingress) });
    tellProxyOfNodes(runner, nodes.list(), nodeName);
    leaveNodes = nodes.onChange((_, { metadata }) => {
      tellProxyOfNodes(runner, nodes.list(), nodeName);
      keeper.reconcile();
      if (metadata.name === nodeName) announcer.reconcile();
    });
    gateways.start();
    applier.changed();
  }

  return {
    setLoginKey: runner.setLoginKey,
    start() {
      keeper.start();
      void stock.start().then(follow);
    },
    stop(isRestart) {
      gatewaysWait?.cancel();
      leaveNodes?.();
      gateways.stop();
      applier.stop();
      announcer.stop();
      keeper.stop();
      certificates?.stop();
      visits.stop();
      runner.stop(isRestart);
      stock.stop();
    },
    metricsText: () =>
      runner.metricsText() + certificateMetrics(ledger.certificates()) + visits.metricsText() + verdictsText(),
    publishVerdicts: (text) => void (verdictsText = text),
    visits,
    query: (query, timeoutMs) => runner.query(query, timeoutMs),
    probeTarget() {
      if (ports === undefined) return undefined;
      const place = { host: options.host, port: Number(ports.split(',')[0]) };
      // Probe only the TCP connection, because this node may be one of the load balancers that must send a PROXY header
      // first.
      if ((settings.proxyProtocolFrom ?? []).length > 0) return { type: 'tcp', ...place };
      return { type: 'http', ...place, scheme: 'http', path: '/', headers: [{ name: 'Host', value: SELF_TEST_HOST }] };
    },
  };
}

function tellProxyOfNodes(runner: IngressProxySupervisor, nodes: readonly Node[], own: string): void {
  runner.setAgents(ingressAgentsOf(nodes, own));
  const silent = nodes.filter((node) => node.metadata.name !== own && isNodeSilent(node));
  runner.setSilentRanges(silent.flatMap(({ spec }) => spec?.podCIDRs ?? spec?.podCIDR ?? []));
}

function visitorOf(
  { clock, log, nodeName, usualAnswers }: IngressControllerOptions,
  ledger: RoutingTableChangeTracker,
  runner: IngressProxySupervisor,
): SiteVisitor {
  return createSiteVisitor({
    log: log.scope('ingress'),
    file: usualAnswers,
    clock,
    nodeName,
    table: {
      routes: () => ledger.all('routes'),
      listeners: () => ledger.all('listeners'),
      pool: (id) => ledger.pool(id),
    },
    visit: (order, timeoutMs) => runner.query({ of: 'visit', order }, timeoutMs),
  });
}

/**
 * Creates the self-signed certificate for hosts without a Secret. Browsers warn about it, and its name shows users
 * which program is responding.
 */
async function selfSigned(crypto: Crypto): Promise<IngressCertificate> {
  const authority = await crypto.createAuthority({ commonName: 'Kontiki Ingress', validityDays: FALLBACK_DAYS });
  const { privateKeyPem, publicKeyPem } = await crypto.generateKeyPair();
  const certificatePem = await crypto.issueCertificate(authority, {
    publicKeyPem,
    commonName: 'Kontiki Ingress, without a certificate of its own',
    dnsNames: ['ingress.invalid'],
    usages: ['server'],
    validityDays: FALLBACK_DAYS,
  });
  return { secret: '', names: [], certificatePem, keyPem: privateKeyPem };
}

/** The time after which missing or wrong settings are read again. */
const SETTINGS_MS = 10_000;
/** Authorities limit the number of new orders. This limit keeps a retry loop from exhausting that quota. */
const ORDERS_PER_HOUR_MAX = 90;
const HOUR_MS = 3_600_000;
const TROUBLE_MS = 60_000;
const TROUBLE_MS_MIN = 1000;

interface CertificateDemand {
  wanted: readonly DesiredCertificate[];
  refused: readonly RejectedCertificate[];
}

interface Certificates {
  /** Sets the function that finds the desired certificates. Only the leader's node calls it. */
  want(find: () => CertificateDemand): void;
  stop(): void;
}

/**
 * Automatic certificates: objects request them (wanted.ts), the cluster's administrator chooses the authority
 * (settings.ts), and the leader's node orders them and stores them in Secrets, which the proxies use like any others.
 * Owns: when each certificate is checked, how many are ordered, and that each problem is reported once.
 * Imports: base, ports, api, a Client. Never: acme-client, which is behind a port.
 */
function createCertificates(options: {
  acme: Acme;
  client: Client;
  clock: Clock;
  crypto: Crypto;
  http: Http;
  log: Log;
  random: Random;
  nodes: () => readonly Node[];
  secrets: Informer<MetadataOnlyObject>;
  onLeadership: (handle: (term: number | undefined) => void) => () => void;
}): Certificates {
  const { acme, client, clock, secrets } = options;
  const log = options.log.scope('acme');
  const recorder = createEventRecorder({ ...options, log, component: 'acme' });
  let find: (() => CertificateDemand) | undefined;
  /** The desired certificates, as last computed by the leader. */
  let asked: CertificateDemand | undefined;
  let term: number | undefined;
  let timer: Timer | undefined;
  /** The time of the next check, by certificate. */
  const due = new Map<string, number>();
  const recordEvent = createEventReporter(recorder, log);
  const accountFor = createAccounts(acme);
  const turnMs = createTurns(clock);

  async function advanceAll(
    wanted: readonly DesiredCertificate[],
    settings: AcmeAuthoritySettings,
    vault: AcmeSecretStore,
  ): Promise<number> {
    const keys = new Set<string>();
    const one = async (certificate: DesiredCertificate): Promise<void> => {
      const key = `${acmeOrderSecretName(certificate)} ${certificate.names.join()} ${settings.directory}`;
      keys.add(key);
      if ((due.get(key) ?? 0) > clock.monotonicMs()) return;
      due.set(key, 0);
      const ground = {
        ...options,
        vault,
        settings,
        turnMs,
        account: () => accountFor(settings, vault),
        recordEvent: (note: EventInput) => recordEvent(certificate.about, note, acmeOrderSecretName(certificate)),
      };
      const atMs = clock.monotonicMs() + (await tried(certificate, ground));
      // If the key was removed meanwhile, its Secret was deleted, and the certificate is due again at once.
      if (due.has(key)) due.set(key, atMs);
    };
    await Promise.all(wanted.map(one));
    for (const key of due.keys()) if (!keys.has(key)) due.delete(key);
    return Math.min(...due.values()) - clock.monotonicMs();
  }

  async function apply(): Promise<void> {
    timer?.cancel();
    if (term === undefined || asked === undefined) return;
    const { wanted, refused } = asked;
    const vault = createAcmeSecretStore(client, options.crypto, term);
    const names = new Set(wanted.map(acmeOrderSecretName));
    for (const { metadata } of secrets.list().filter(isAcmeOrderSecret))
      if (!names.has(metadata?.name ?? '')) await vault.drop(metadata?.name ?? '');
    for (const { about, message } of refused)
      recordEvent(about, { type: 'Warning', reason: 'CertificateRefused', message }, message);
    if (wanted.length === 0) return;
    const named = await readClusterSettingsSection(client, 'certificates');
    const settings = parseAcmeSettings(named?.data);
    let againMs = SETTINGS_MS;
    if ('problem' in settings)
      for (const { about } of wanted)
        recordEvent(about, {
          type: 'Warning',
          reason: 'NoAuthority',
          message: (named ? `${named.place}: ` : '') + settings.problem,
        });
    else againMs = await advanceAll(wanted, settings, vault);
    timer = clock.after(Math.min(Math.max(againMs, 0), ACME_CHECK_INTERVAL_MS), () => applier.changed());
  }

  const applier = createDebouncedApplier({
    clock,
    log,
    what: 'certificates',
    repairMs: ACME_CHECK_INTERVAL_MS,
    apply,
    problem: {
      part: 'ingress-certificates',
      effect: 'Certificates of Ingresses are not issued or renewed.',
      needsLeader: true,
    },
  });

  // A deleted order or certificate is recreated immediately, because that is what a user who deletes it wants.
  const removal = secrets.onChange((type, { metadata }) => {
    if (type !== 'DELETED' || term === undefined) return;
    const gone = asked?.wanted.filter(
      (one) =>
        acmeOrderSecretName(one) === metadata?.name ||
        (one.namespace === metadata?.namespace && one.secretName === metadata.name),
    );
    if (gone === undefined || gone.length === 0) return;
    for (const key of due.keys()) if (gone.some((one) => key.startsWith(acmeOrderSecretName(one)))) due.delete(key);
    applier.changed();
  });
  const leave = options.onLeadership((next) => {
    term = next;
    due.clear();
    asked = term === undefined ? undefined : find?.();
    if (asked !== undefined) applier.changed();
  });

  return {
    want(next) {
      find = next;
      if (term === undefined) return;
      const before = asked;
      asked = next();
      const isIdle = asked.wanted.length === 0 && asked.refused.length === 0 && before?.wanted.length === 0;
      if (!isIdle) applier.changed();
    },
    stop() {
      removal();
      leave();
      timer?.cancel();
      applier.stop();
      recorder.stop();
    },
  };
}

/** Advances one certificate. An API error, such as an exceeded quota, must not block the other certificates. */
async function tried(one: DesiredCertificate, ground: AcmeContext): Promise<number> {
  try {
    return await advanceAcmeCertificate(one, ground);
  } catch (error) {
    // A conflict means that another writer, such as the previous leader, wrote first. The next attempt continues from
    // the stored state.
    if (isApiError(error, 'Conflict') || isApiError(error, 'AlreadyExists')) return TROUBLE_MS_MIN;
    const message = `Secret ${one.secretName} cannot be written: ${errorMessageOf(error)}`;
    ground.recordEvent({ type: 'Warning', reason: 'CertificateFailed', message });
    return TROUBLE_MS;
  }
}

type RecordEvent = (about: EventSubject, note: EventInput, of?: string) => void;

/** Reports each message once. `of` distinguishes the messages about several certificates of one object. */
function createEventReporter(recorder: EventRecorder, log: Log): RecordEvent {
  /**
   * The text of the last Event, keyed by object, reason and certificate. If an entry is evicted, its Event is repeated.
   */
  const said = new BoundedCache<string, string>({ bytesMax: 8 * MIB });
  return (about, note, of = '') => {
    const key = `${about.metadata?.uid} ${note.reason} ${of}`;
    if (said.get(key) === note.message) return;
    said.set(key, note.message);
    recorder.record(about, note);
    if (note.type === 'Warning') log.warn(note.message);
    else log.info(note.message);
  };
}

/** Opens the account for the settings once, and again after a failure. */
function createAccounts(acme: Acme): (settings: AcmeAuthoritySettings, vault: AcmeSecretStore) => Promise<AcmeAccount> {
  let account: { of: string; opened: Promise<AcmeAccount> } | undefined;
  return async (settings, vault) => {
    const of = JSON.stringify(settings);
    const open = async (): Promise<AcmeAccount> => {
      const { externalAccount: name, ...rest } = settings;
      const accountKeyPem = await vault.accountKey(settings.directory);
      const externalAccount = name === undefined ? undefined : await externalIn(name, vault);
      return await acme.open({ ...rest, accountKeyPem, externalAccount });
    };
    const mine = account?.of === of ? account : { of, opened: open() };
    account = mine;
    try {
      return await mine.opened;
    } catch (error) {
      if (account === mine) account = undefined;
      throw error;
    }
  };
}

/** @throws ACME_REFUSED if the Secret lacks a valid external account `id` and `key`. */
async function externalIn(name: string, vault: AcmeSecretStore): Promise<{ id: string; key: string }> {
  const { data } = (await vault.read(ACME_ORDERS_NAMESPACE, name)) ?? {};
  const [id = '', key = ''] = ['id', 'key'].map((field) => decodeSecretValue(data?.[field]).trim());
  if (id !== '' && /^[\w+/=-]+$/.test(key)) return { id, key };
  const message = `Secret ${name} in namespace ${ACME_ORDERS_NAMESPACE} needs 'id' and 'key', as the authority gives them for external accounts`;
  throw new KontikiError('ACME_REFUSED', message, 'never');
}

/**
 * Creates the rate limiter for certificate orders. It returns 0 if an order may be placed now, or else the time to
 * wait.
 */
function createTurns(clock: Clock): () => number {
  let begun: number[] = [];
  return () => {
    const nowMs = clock.monotonicMs();
    begun = begun.filter((atMs) => nowMs - atMs < HOUR_MS);
    const [oldest = nowMs] = begun;
    if (begun.length >= ORDERS_PER_HOUR_MAX) return HOUR_MS - (nowMs - oldest);
    begun.push(nowMs);
    return 0;
  };
}
