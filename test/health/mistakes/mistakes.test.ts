/** Plays the states that mistakes.long.test.ts has recorded on real nodes, through the judge of health. */
import test from 'ava';
import { findingsOfSurvey } from '#src/health/notifications/findings.ts';
import { SurveyedSites } from '#src/health/notifications/sites.ts';
import { formatWhyCommandOutput } from '#src/health/why/print.ts';
import { diagnoseAllObjects } from '#src/health/why/survey.ts';
import { explainWhyWaiting } from '#src/health/why/why.ts';
import { sourcesOfRecording } from '#test/support/recorded-cluster.ts';
import { MISTAKES } from './catalogue.ts';
import { describeAll, HEALTHY, namesMistake, namesOnlyMistake, readRecordings, ROLLING } from './verdicts.ts';

const recordings = readRecordings();
/** What a colleague with the role `view` in one namespace may not read. */
const FORBIDDEN = ['nodes', 'namespaces', 'secrets', 'ingressclasses', 'storageclasses', 'persistentvolumes'];

for (const title of [HEALTHY, ROLLING])
  test(`the example raises nothing: ${title}`, async (t) => {
    const recording = recordings[title]!;
    t.deepEqual(await diagnoseAllObjects(sourcesOfRecording(recording), recording), []);
  });

for (const mistake of MISTAKES)
  test(`all views name the mistake: ${mistake.title}`, async (t) => {
    const recording = recordings[mistake.title];
    if (recording === undefined)
      return t.fail('there is no recording: run mistakes.long.test.ts with KONTIKI_RECORD=1');
    const { namespace } = recording;
    const all = await diagnoseAllObjects(sourcesOfRecording(recording), { namespace });
    t.true(namesOnlyMistake(mistake, all), describeAll(all));
    const colleague = sourcesOfRecording(recording, FORBIDDEN);
    const seen = await diagnoseAllObjects(colleague, { namespace });
    t.is(seen[0]?.state, all[0]?.state, 'a colleague sees it too');
    t.notRegex(describeAll(seen), /has the keys|from Secret [^)]*\) ends with/, 'but not what only a Secret tells');
    t.notRegex(JSON.stringify(all), /change-me|new-password/, 'nobody sees a password');
    // `why` agrees about each object that a list marks as broken.
    for (const { kind, name } of all[0]?.affects.filter((one) => one.kind !== 'ReplicaSet' && one.kind !== 'Pod') ??
      []) {
      const explanation = await explainWhyWaiting(sourcesOfRecording(recording), { type: kind, namespace, name });
      const text = formatWhyCommandOutput(explanation);
      t.true(namesMistake(mistake, explanation.diagnosis), text);
      t.regex(text, mistake.remedy);
    }
  });

const CANARY = 'c4nary';
/** The fields in which an engine, a probe, a registry, a webhook, a program or a visitor has its say. */
const FOREIGN_FIELDS = ['message', 'why'];
/** Our own scheduler's message has only counts and the names of resources and taints. */
const isOfScheduler = (holder: unknown): boolean => (holder as { type?: string }).type === 'PodScheduled';

for (const [how, plant] of [
  ['after', (text: string) => `${text} ${CANARY}`],
  ['in place of', () => CANARY],
] as const)
  test(`a password ${how} each foreign text of each mistake is in no message without --logs`, async (t) => {
    let quoting = 0;
    for (const [title, recording] of Object.entries(recordings)) {
      const planted = JSON.parse(JSON.stringify(recording), function (this: unknown, key, value: unknown) {
        if (key === 'logs') return mapValues(value as Record<string, string[]>, (lines) => lines.map(plant));
        if (key === 'errors') return (value as object[]).map((error) => ({ ...error, path: `/${CANARY}` }));
        return FOREIGN_FIELDS.includes(key) && typeof value === 'string' && !isOfScheduler(this) ? plant(value) : value;
      }) as typeof recording;
      const diagnoses = await diagnoseAllObjects(sourcesOfRecording(planted), planted);
      for (const { text } of findingsOfSurvey({ diagnoses, alerts: [], sites: new SurveyedSites() })) {
        const { output, ...sent } = text;
        t.false(JSON.stringify(sent).includes(CANARY), `${title}: ${JSON.stringify(sent)}`);
        if (output?.cause.includes(CANARY) === true) quoting += 1;
      }
    }
    t.true(quoting >= 20, `only ${quoting} causes quote a planted text`);
  });

const mapValues = <T>(record: Record<string, T>, map: (value: T) => T): Record<string, T> =>
  Object.fromEntries(Object.entries(record).map(([key, value]) => [key, map(value)]));
