/**
 * Compares the permissions that a real Kubernetes and Kontiki grant, and prints where Kontiki allows more or less (exit
 * code 1).
 *
 *   REAL_KUBECONFIG=… OURS_KUBECONFIG=… node rights.ts [--only PART] [--sample] [--all]
 *
 * The real server needs NodeRestriction. `--all` also prints the checks on which both agree. No container is started:
 * Pods are dry runs, or bound to Nodes without a machine. Everything that this program creates has `rights-` in its
 * name and is deleted at the end.
 * Read next: PARTS; each part is a list of requests sent to both servers. accepted.json lists the intended differences.
 */
import { readFileSync } from 'node:fs';
import { parseArgs } from 'node:util';
import type { Json } from '../requests/case.ts';
import { connect, must, type Answered, type Server, type Outcome } from './server.ts';
import { clear, furnish } from './objects.ts';
import { discover, fullName, lists, reviews } from './reviews.ts';
import { node } from './node.ts';
import { team } from './team.ts';
import { pods } from './pods.ts';
import { certificates } from './certificates.ts';
import { tokens } from './tokens.ts';

interface Row {
  title: string;
  real: Outcome;
  ours: Outcome;
  relation: string;
}

const PARTS: Record<string, (server: Server, resources: Json) => Promise<Answered[]>> = {
  reviews,
  lists,
  node,
  team,
  pods,
  certificates,
  tokens,
};
/** The parts that --sample runs. Together they take a few seconds. */
const SAMPLE = ['node', 'team'];

/** Patterns for the titles of checks whose difference is intended. */
const ACCEPTED = (
  JSON.parse(readFileSync(new URL('accepted.json', import.meta.url), 'utf8')) as { difference: string }[]
).map(({ difference }) => new RegExp(difference));

/**
 * Classifies how Kontiki's outcome relates to the real one. `other` means that both reject the request, but in
 * different ways.
 */
function relationOf(title: string, real: Outcome, ours: Outcome) {
  if (real.verdict === ours.verdict) return 'same';
  if (ACCEPTED.some((one) => one.test(title))) return 'known';
  if (ours.verdict === 'allowed') return 'more';
  return real.verdict === 'allowed' ? 'less' : 'other';
}

/**
 * Formats the rows. Titles of the form `WHO: VERB WHAT (WHERE)` with the same WHO and WHAT are merged into one line.
 */
function linesOf(rows: Row[]) {
  const said = ({ verdict, why }: Json) =>
    why ? `${verdict} (${why.replace(/^.*?forbidden: /, '').slice(0, 160)})` : verdict;
  const groups = new Map();
  for (const { title, relation, real, ours } of rows) {
    const [, who, verb, what, where] = /^([\w ]+): (\w+) (\S+) \(([\w ]+)\)$/.exec(title) ?? [];
    const answers = `${title}\n          Kubernetes: ${said(real)}; Kontiki: ${said(ours)}`;
    const head = `  ${relation.padEnd(5)} ${who ? `${who}: ${what}` : answers}`;
    const group = groups.get(head) ?? { verbs: new Set(), places: new Set() };
    if (who) group.verbs.add(verb);
    if (who) group.places.add(where);
    groups.set(head, group);
  }
  const tail = ({ verbs, places }: Json) =>
    verbs.size > 0 ? `: ${[...verbs].join(' ')} (${[...places].join(', ')})` : '';
  return [...groups].map(([head, group]) => head + tail(group)).toSorted();
}

function countsOf(rows: Row[]) {
  const count = (relation: string) => rows.filter((row) => row.relation === relation).length;
  const counts = ['same', 'known', 'more', 'less', 'other'].map((relation) => `${count(relation)} ${relation}`);
  return `${rows.length} questions: ${counts.join(', ')}`;
}

/** Returns the resources that either server has, with the verbs of both, and the resources that both have. */
async function resourcesOf(servers: Server[]) {
  const [real = [], ours = []] = await Promise.all(servers.map(discover));
  const all = new Map();
  for (const kind of [...ours, ...real]) {
    const verbs = new Set([...(all.get(fullName(kind))?.verbs ?? []), ...kind.verbs]);
    all.set(fullName(kind), { ...kind, verbs: [...verbs] });
  }
  const isOurs = (kind: Json) =>
    ours.some(({ groupVersion, name }) => groupVersion === kind.groupVersion && name === kind.name);
  return { all: [...all.values()], shared: real.filter(isOurs) };
}

async function main() {
  const { only, all, sample } = parseArgs({
    options: { only: { type: 'string' }, all: { type: 'boolean' }, sample: { type: 'boolean' } },
  }).values;
  const { REAL_KUBECONFIG, OURS_KUBECONFIG } = process.env;
  if (!REAL_KUBECONFIG || !OURS_KUBECONFIG) {
    console.error(
      `REAL_KUBECONFIG=… OURS_KUBECONFIG=… node rights.ts [--only ${Object.keys(PARTS).join('|')}] [--all]`,
    );
    return 2;
  }
  const servers = [connect('Kubernetes', REAL_KUBECONFIG), connect('Kontiki', OURS_KUBECONFIG)];
  const onBoth = async <T>(work: (server: Server) => Promise<T>): Promise<[T, T]> => {
    // Wait for both servers to finish, so that nothing is still being created when the cleanup starts.
    const results = await Promise.allSettled(servers.map(work));
    return results.map((result) => {
      if (result.status === 'rejected') throw result.reason;
      return result.value;
    }) as [T, T];
  };
  const everything = [];
  try {
    const versions = await onBoth(async (server) => (await must(server, { path: '/version' })).gitVersion);
    const resources = await resourcesOf(servers);
    console.log(
      `Kubernetes ${versions[0]}, Kontiki ${versions[1]}: ${resources.all.length} resources and subresources`,
    );
    await onBoth(furnish);
    for (const [name, part] of Object.entries(PARTS)) {
      if (only ? only !== name : sample && !SAMPLE.includes(name)) continue;
      const [real, ours] = await onBoth((server) => part(server, resources));
      const rows = real.map(([title, one], at) => ({
        title,
        real: one,
        ours: ours[at]![1],
        relation: relationOf(title, one, ours[at]![1]),
      }));
      console.log(`\n${name}: ${countsOf(rows)}`);
      for (const line of linesOf(rows.filter(({ relation }) => all || relation !== 'same'))) console.log(line);
      everything.push(...rows);
    }
  } finally {
    await onBoth(clear);
  }
  console.log(`\n${countsOf(everything)}`);
  return everything.some(({ relation }) => relation === 'more' || relation === 'less') ? 1 : 0;
}

process.exit(await main());
