/**
 * Makes each mistake of the catalogue on real nodes with Docker, PostgreSQL and Redis. Every view must name its object,
 * cause and remedy, and be quiet again after the repair. With KONTIKI_RECORD=1 it rewrites the states that
 * mistakes.test.ts plays; `-m` chooses mistakes, and keeps the other recordings.
 */
import { execFileSync, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { copyFileSync, mkdtempSync, realpathSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import type { DiagnosesResponse, ObjectIssue } from '#src/health/answers/answers.ts';
import type { OverviewResponse } from '#src/dashboard/answers.ts';
import type { CauseChainExplanation } from '#src/health/why/read-objects.ts';
import { diagnoseAllObjects } from '#src/health/why/survey.ts';
import { canMakeFullLab, createLab, eventually, FULL_LAB, type Lab } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';
import { sourcesOfRecording } from '#test/support/recorded-cluster.ts';
import { type Mistake, MISTAKES, POLICY_WITHOUT_DNS } from './catalogue.ts';
import { SiteCopy, succeeded } from './site-copy.ts';
import {
  describeAll,
  HEALTHY,
  namesMistake,
  namesOnlyMistake,
  readRecordings,
  type Recording,
  ROLLING,
  writeRecordings,
} from './verdicts.ts';

const IMAGES = ['postgres:16', 'redis:7'];
const IMAGE = `kontiki-test-site:${process.pid}`;
/** Most of a mistake's time is waiting, so several copies of the site work at once. */
const COPIES = 8;
/** Two nodes must have visited the site, and each pauses for 15 s between its visits. */
const DEADLINE_MS = 60_000;
const HOME = { path: '/' };

const isPossible = canMakeFullLab() && spawnSync('docker', ['image', 'inspect', ...IMAGES]).status === 0;
const onRealNodes = needs(`${FULL_LAB}, docker with the images ${IMAGES.join(' and ')}`, isPossible);
const isRecording = process.env['KONTIKI_RECORD'] === '1';
const recordings = readRecordings();
let lab: Lab;
let registry = '';
const idle: SiteCopy[] = [];
const waiting: ((copy: SiteCopy | undefined) => void)[] = [];
let copies = 0;
let busy = 0;

/** A registry that has no image, and asks for a login for those named `private`. */
const registryServer = createServer(({ url = '' }, response) => {
  const [status, code] = url.includes('private') ? [401, 'UNAUTHORIZED'] : [404, 'MANIFEST_UNKNOWN'];
  const message = code.toLowerCase().replace('_', ' ');
  response.writeHead(url === '/v2/' ? 200 : status, { 'content-type': 'application/json' });
  response.end(JSON.stringify({ errors: [{ code, message }] }));
});

function buildSiteImage(): void {
  const folder = mkdtempSync(join(tmpdir(), 'kt-site-'));
  const [, libatomic] = /libatomic\S* => (\S+)/.exec(execFileSync('ldd', [process.execPath]).toString()) ?? [];
  copyFileSync(process.execPath, join(folder, 'node'));
  copyFileSync(new URL('site-program.ts', import.meta.url), join(folder, 'site.ts'));
  if (libatomic !== undefined) copyFileSync(realpathSync(libatomic), join(folder, 'libatomic.so.1'));
  const steps = ['FROM postgres:16', 'COPY node libatomic* /usr/lib/', 'COPY site.ts /app/', 'STOPSIGNAL SIGTERM'];
  writeFileSync(join(folder, 'Dockerfile'), [...steps, 'ENTRYPOINT ["/usr/lib/node", "/app/site.ts"]'].join('\n'));
  execFileSync('docker', ['build', '-q', '-t', IMAGE, folder], { stdio: 'pipe' });
  rmSync(folder, { recursive: true });
}

test.before(async (t) => {
  if (!isPossible) return;
  t.timeout(900_000);
  buildSiteImage();
  await once(registryServer.listen(0, '127.0.0.1'), 'listening');
  registry = `127.0.0.1:${(registryServer.address() as AddressInfo).port}`;
  // A local cluster forgives some of the mistakes: it has a load balancer, and serves the Ingress class traefik.
  lab = await createLab({ runtime: 'docker', nodes: 2, local: false });
  succeeded(await lab.up());
});

test.after.always(async (t) => {
  if (!isPossible) return;
  t.timeout(900_000);
  if (isRecording) writeRecordings(recordings, { isQuick: false });
  registryServer.close();
  await lab?.close();
  spawnSync('docker', ['rmi', '-f', IMAGE]);
});

/** Runs a test on a healthy copy of the site. A copy whose test has failed is deleted. */
async function withSite(t: ExecutionContext, body: (site: SiteCopy) => Promise<void>): Promise<void> {
  t.timeout(3 * 3_600_000);
  const given =
    busy < COPIES ? ((busy += 1), idle.pop()) : await new Promise<SiteCopy | undefined>((go) => waiting.push(go));
  const site = given ?? new SiteCopy(lab, `site-${(copies += 1)}`, { image: IMAGE, registry });
  let healthy: SiteCopy | undefined;
  try {
    if (given === undefined) await site.create().then(() => untilHealthy(site, 3 * DEADLINE_MS));
    await body(site);
    healthy = site;
  } finally {
    if (healthy === undefined) await lab.kubectl('delete', 'namespace', site.namespace, '--wait=false');
    const next = waiting.shift();
    if (next !== undefined) next(healthy);
    else busy -= 1;
    if (next === undefined && healthy !== undefined) idle.push(healthy);
  }
}

const untilHealthy = (site: SiteCopy, deadlineMs = DEADLINE_MS): Promise<DiagnosesResponse> =>
  eventually('the site is healthy', deadlineMs, async () => {
    const statuses = (await site.isRolledOut()) ? await site.visit(HOME, 4) : ['no request'];
    const answer = await site.diagnoses();
    if (answer.diagnoses.length === 0 && statuses.every((status) => status === '200')) return answer;
    throw new Error(`${statuses.join()}; ${describeAll(answer.diagnoses)}`);
  });

/** Keeps a state for the quick test, if the judge reads it as the nodes did. The objects are read a moment later. */
async function keep(title: string, recording: Recording, isRight: (found: ObjectIssue[]) => boolean): Promise<void> {
  const found = await diagnoseAllObjects(sourcesOfRecording(recording), recording);
  if (!isRight(found)) throw new Error(`the recording gives: ${describeAll(found)}`);
  recordings[title] = recording;
  if (isRecording) writeRecordings(recordings, { isQuick: true });
}

async function jsonOf<T>(...words: string[]): Promise<T & { code: number }> {
  const { code, stdout, stderr } = await lab.kontiki(...words);
  if (stdout === '') throw new Error(stderr);
  return { ...(JSON.parse(stdout) as T), code };
}

/** Each view, as a function that returns what it shows about the site's namespace. */
function viewsOf(
  site: SiteCopy,
  { object, site: isSiteAffected, visit = HOME }: Mistake,
): Record<string, () => Promise<ObjectIssue[]>> {
  const { namespace } = site;
  const own = (all: readonly ObjectIssue[] = []) => all.filter((one) => one.namespace === namespace);
  const why = async (target: string) =>
    [(await jsonOf<CauseChainExplanation>('why', target, '-n', namespace, '-o', 'json')).diagnosis ?? []].flat();
  const list = `ui/api/diagnoses?namespace=${namespace}&kind=${object.split('/')[0]}`;
  const views = {
    why: () => why(object),
    list: async () => own((await site.get<DiagnosesResponse>(list))[0]?.diagnoses),
    overview: async () => own((await site.get<OverviewResponse>('ui/api/overview'))[0]?.troubles),
    status: async () => own((await jsonOf<DiagnosesResponse>('status', '--json')).diagnoses ?? []),
  };
  if (!isSiteAffected) return views;
  return {
    ...views,
    ...(object !== 'Ingress/site' && { 'why of the site': () => why('ingress/site') }),
    async 'net why'() {
      const url = new URL(visit.path, site.url).href;
      const { diagnosis, code } = await jsonOf<{ diagnosis?: ObjectIssue }>('net', 'why', url, '-o', 'json');
      const isDown = diagnosis?.severity === 'bad' && diagnosis.state !== 'BadAnnotation';
      if (isDown && code !== 1) throw new Error('net why passes');
      if (diagnosis === undefined && code !== 0) throw new Error('net why fails without a diagnosis');
      return diagnosis === undefined ? [] : [diagnosis];
    },
  };
}

onRealNodes('the healthy example raises nothing, also during a rollout', (t) =>
  withSite(t, async (site) => {
    const isQuiet = (found: ObjectIssue[]): boolean => found.length === 0;
    await keep(HEALTHY, await site.record(await untilHealthy(site)), isQuiet);
    // The last visit may have come before the Pod was ready.
    await eventually('net why says that the site is served', DEADLINE_MS, async () =>
      /observed: served at .*\npasses/.test(succeeded(await lab.kontiki('net', 'why', site.url))),
    );
    const change = { set: { 'Deployment/web spec.template.metadata.annotations': { version: '2' } } };
    await site.make(change);
    await keep(ROLLING, await site.record(await site.diagnoses()), isQuiet);
    const seen = new Set<string>();
    await eventually('the rollout ends', DEADLINE_MS, async () => {
      seen.add(describeAll((await site.diagnoses()).diagnoses));
      for (const status of await site.visit(HOME, 2)) seen.add(status);
      return await site.isRolledOut();
    });
    t.deepEqual([...seen], ['no diagnosis', '200']);
    await site.repair(change);
    await untilHealthy(site);
  }),
);

for (const mistake of MISTAKES)
  onRealNodes(mistake.title, async (t) => {
    let missed: string | undefined;
    await withSite(t, async (site) => {
      await site.make(mistake);
      // A mistake that is not named is repaired all the same, since a new copy of the site takes long.
      await untilAllViewsName(site, mistake).catch((error: Error) => void (missed = error.message));
      await site.repair(mistake);
      await untilHealthy(site);
      // What the mistake has added is gone, so `why` is asked about the site.
      const object = mistake.add === undefined ? mistake.object : 'Ingress/site';
      await untilAllViews(site, { ...mistake, object }, (found) => found.length === 0);
    });
    t.is(missed, undefined);
  });

onRealNodes('an egress policy without a rule for DNS breaks nothing, and raises nothing', (t) =>
  withSite(t, async (site) => {
    await site.make(POLICY_WITHOUT_DNS);
    t.like(await untilHealthy(site), { diagnoses: [] });
    await site.repair(POLICY_WITHOUT_DNS);
    await untilHealthy(site);
  }),
);

async function untilAllViewsName(site: SiteCopy, mistake: Mistake): Promise<void> {
  await eventually('the mistake is named', DEADLINE_MS + (mistake.delayMs ?? 0) / 4, async () => {
    if (mistake.site) await site.visit(mistake.visit ?? HOME, 3);
    const answer = await site.diagnoses();
    if (!namesOnlyMistake(mistake, answer.diagnoses)) throw new Error(describeAll(answer.diagnoses));
    await keep(mistake.title, await site.record(answer), (found) => namesOnlyMistake(mistake, found));
    return true;
  }).catch(async (error: unknown) => {
    // The quick test then fails too, and the judge can be corrected without a cluster.
    await keep(mistake.title, await site.record(await site.diagnoses()), () => true);
    throw error;
  });
  await untilAllViews(site, mistake, (found) => found.length === 1 && namesMistake(mistake, found[0]));
}

async function untilAllViews(
  site: SiteCopy,
  mistake: Mistake,
  isRight: (found: ObjectIssue[]) => boolean,
): Promise<void> {
  const checks = Object.entries(viewsOf(site, mistake)).map(([name, view]) =>
    eventually(`${name} agrees`, DEADLINE_MS, async () => {
      const found = await view();
      if (isRight(found)) return true;
      throw new Error(describeAll(found));
    }),
  );
  await Promise.all(checks);
}
