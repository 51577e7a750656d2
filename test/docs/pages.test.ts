/** Checks that the links, files, commands, flags, settings and planted bugs named in the documentation exist. */
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import test from 'ava';
import { describeCommands } from '#src/cli/cli.ts';
import { AGENT_V8_FLAGS, GLIBC_MALLOC_SETTINGS, SERVER_V8_FLAGS } from '#src/local/processes.ts';
import { DEBIAN_SYSTEMD_UNIT } from '#src/local/unit.ts';
import { KONTIKI_VERSION } from '#src/node/version.ts';
import { REPLICA_PLANTED_BUGS } from '#src/consensus/replica/replica.ts';

const root = fileURLToPath(new URL('../../', import.meta.url));
const read = (path: string): string => readFileSync(join(root, path), 'utf8');
const docs = readdirSync(join(root, 'docs'), { recursive: true, encoding: 'utf8' })
  .filter((name) => name.endsWith('.md'))
  .map((name) => `docs/${name}`);
const pages = ['README.md', 'test/README.md', ...docs];
const sources = ['src', 'actors', 'test', 'cluster-config', '.build', '.oxlint', 'docs'].flatMap((folder) =>
  readdirSync(join(root, folder), { recursive: true, encoding: 'utf8' }).map((name) => `${folder}/${name}`),
);

const FENCE = /^```.*?^```$/gms;
/** Matches a `kontiki` command at the start of an example line or in a code span. */
const KONTIKI = /(?:^(?:\$ )?|`)(?:npm run -s kontiki --|kontiki) ([a-z][a-z-]+)([^`\n]*)/gm;
const HEADING = /^#+ (.+)$/gm;
/** Only some checkouts have these folders, and the result must not depend on what was run before. */
const BUILT = /^(dist|build|\.kontiki)(\/|$)/;

/** Returns the anchor that GitHub generates for a heading. */
const anchorOf = (heading: string): string =>
  heading
    .toLowerCase()
    .replaceAll(/[^\p{L}\p{N} _-]/gu, '')
    .replaceAll(' ', '-');

test('every link in the documentation points to an existing page and heading', (t) => {
  for (const page of pages) {
    for (const [, target = ''] of read(page)
      .replaceAll(FENCE, '')
      .matchAll(/\]\(([^)\s]+)\)/g)) {
      if (/^https?:/.test(target)) continue;
      const [path = '', anchor] = target.split('#');
      const file = path === '' ? page : join(dirname(page), path);
      t.true(existsSync(join(root, file)), `${page} links to ${target}, which is not there`);
      if (anchor !== undefined) {
        const anchors = [...read(file).matchAll(HEADING)].map(([, heading = '']) => anchorOf(heading));
        t.true(anchors.includes(anchor), `${page} links to ${target}; the headings there are ${anchors.join(', ')}`);
      }
    }
  }
});

test('every file and folder named in the documentation exists', (t) => {
  for (const page of pages) {
    for (const [, name = ''] of read(page)
      .replaceAll(FENCE, '')
      .matchAll(/`([\w./-]+(?:\.ts|\.js|\.md|\/))`/g)) {
      const path = name.replace(/\/$/, '');
      const isThere =
        (!BUILT.test(path) && existsSync(join(root, path))) || sources.some((source) => source.endsWith(`/${path}`));
      t.true(isThere, `${page} names ${name}, which is not there`);
    }
  }
});

test('every documentation page and source file named in a comment exists', (t) => {
  const files = new Set(sources.flatMap((path) => path.split('/').map((_, at, parts) => parts.slice(at).join('/'))));
  for (const source of sources.filter((name) => /\.(ts|js)$/.test(name))) {
    for (const [comment] of read(source).matchAll(/\/\*\*[^]*?\*\/|\/\/ .*/g)) {
      for (const [name] of comment.matchAll(
        /\bdocs\/(?:reference\/|developers\/)?[\w-]+\.md\b|(?<![\w.*-])\w[\w./-]*\.ts\b/g,
      ))
        t.true(files.has(name), `${source} names ${name}, which is not there`);
    }
  }
});

test('every section of the manual that a message names exists', (t) => {
  const named = sources
    .filter((name) => /^(src|actors)\/.*\.ts$/.test(name))
    .flatMap((source) => [...read(source).matchAll(/'([A-Z][^'\n]*)' in (docs\/[\w/-]+\.md)/g)]);
  t.true(named.length > 5, 'the pattern finds the messages');
  for (const [text, heading, page = ''] of named) t.true(read(page).includes(`# ${heading}\n`), text);
});

test('the README, the installation page and the table of releases name the present version', (t) => {
  t.true(read('README.md').includes(`This is release ${KONTIKI_VERSION}.`));
  t.true(read('docs/release-notes.md').includes(`| \`kontiki ${KONTIKI_VERSION}+`));
  t.deepEqual([...new Set(read('docs/install.md').match(/(?<=kontiki[_-])\d+\.\d+\.\d+/g))], [KONTIKI_VERSION]);
});

test('the index lists every page', (t) => {
  const listed = [...read('docs/README.md').matchAll(/\]\(([\w/-]+\.md)\)/g)].map(([, page]) => `docs/${page}`);
  t.deepEqual([...listed, 'docs/README.md'].toSorted(), docs.toSorted());
});

test("the account in docs/metrics.md is the example's, which the end-to-end test applies", (t) => {
  const example = read('cluster-config/examples/metrics-reader.yaml').replace(/^#.*\n/, '');
  t.true(read('docs/metrics.md').includes(`# metrics-reader.yaml\n${example}\`\`\`\n`));
});

test('every command and flag in a documentation example exists', async (t) => {
  const commands = new Map((await describeCommands()).map(({ name, forms }) => [name, forms]));
  const used = new Map<string, Map<string, string>>();
  for (const page of pages) {
    for (const [, command = '', rest = ''] of read(page).matchAll(KONTIKI)) {
      const flags = used.get(command) ?? new Map<string, string>();
      used.set(command, flags);
      for (const [flag] of rest.split(/ {2,}|#| -- /)[0]?.matchAll(/--[a-z-]+/g) ?? [])
        if (flag !== '--help') flags.set(flag, page);
      t.true(command === 'help' || commands.has(command), `${page}: there is no command '${command}'`);
    }
  }
  for (const [command, flags] of used) {
    const known = (commands.get(command) ?? []).flatMap((form) => Object.keys(form.flags).map((name) => `--${name}`));
    // `kontiki help` is not in the table of commands.
    if (command === 'help') known.push('--all');
    for (const [flag, page] of flags) t.true(known.includes(flag), `${page}: 'kontiki ${command}' has no ${flag}`);
  }
});

test('the packaged executable starts Node.js with the same flags and memory settings as the local cluster', (t) => {
  const flags = SERVER_V8_FLAGS.join(' ');
  const settings = Object.entries(GLIBC_MALLOC_SETTINGS).map(([name, value]) => `${name}=${value}`);
  const start = read('.build/start.sh');
  t.true(start.includes(`/node" ${flags} "`));
  t.true(start.includes(`/node" ${AGENT_V8_FLAGS.join(' ')} "`));
  t.true(start.includes(`export ${settings.join(' ')}\n`));
});

test("the systemd unit in docs/reference/install.md equals the Debian package's unit, except for comments", (t) => {
  const unit = /^```ini\n(.*?)^```$/ms.exec(read('docs/reference/install.md'))?.[1] ?? '';
  const without = (text: string): string => text.replace(/^(Description=|#).*\n/gm, '');
  t.is(without(unit), without(DEBIAN_SYSTEMD_UNIT));
});

test('raft-traps.md explains every bug that can be planted', (t) => {
  const page = read('docs/developers/raft-traps.md');
  for (const mutation of REPLICA_PLANTED_BUGS) t.true(page.includes(`\`${mutation}\``), `${mutation} is missing`);
});

test('every section of the manual that a test names by page and heading exists', (t) => {
  for (const source of sources.filter((name) => /^test\/.*\.ts$/.test(name)))
    for (const [, page, heading] of read(source).matchAll(/(?:\(|, )\s*'([a-z/-]+\.md)',\s+'([A-Z][^'.]+)'/g))
      t.true(read(`docs/${page}`).includes(`# ${heading}`), `${source} runs '${heading}', which ${page} lacks`);
});
