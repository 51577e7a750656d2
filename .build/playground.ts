/**
 * Builds the playground into one HTML file: `node .build/playground.ts FILE [NOTICES]`. No module of Node.js is replaced, so
 * the build fails if a part of a node imports one.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { build, type BuildOptions } from 'esbuild';
import { readManifests } from '../src/host/manifests.ts';
import { formatNotices, noticesOfBundles } from './notices.ts';
import { STATE_CHARTS_PLUGIN } from './state-charts.ts';

const ROOT = fileURLToPath(new URL('../', import.meta.url));
const MAP_METHODS = 'src/lab/playground/worker/map-methods.ts';
const OPTIONS = {
  absWorkingDir: ROOT,
  bundle: true,
  minify: true,
  metafile: true,
  write: false,
  outdir: 'playground',
  // A page that is opened as a file cannot start a worker from a module.
  format: 'iife',
  banner: { js: '"use strict";' },
  target: 'es2024',
  legalComments: 'none',
  logLevel: 'error',
} satisfies BuildOptions;

const [, , target, noticesFile] = process.argv;
if (target === undefined) throw new Error('name the file to write: node .build/playground.ts FILE');
const defaultObjects = JSON.stringify(await readManifests());
const [page, worker] = await Promise.all([
  build({
    ...OPTIONS,
    entryPoints: ['src/page/playground/playground.tsx'],
    inject: [MAP_METHODS],
    plugins: [STATE_CHARTS_PLUGIN],
  }),
  build({
    ...OPTIONS,
    entryPoints: ['src/lab/playground/worker/worker.ts'],
    inject: [MAP_METHODS, 'src/lab/playground/worker/buffer.ts'],
    define: { DEFAULT_OBJECTS: JSON.stringify(defaultObjects) },
  }),
]);
const textOf = ({ outputFiles }: typeof page | typeof worker, ending: string): string =>
  outputFiles.find(({ path }) => path.endsWith(ending))!.text;
/** Without a `<`, no text can end its element or begin a comment. */
const asData = (id: string, text: string): string =>
  `<script id="${id}" type="application/json">${JSON.stringify(text).replaceAll('<', '\\u003c')}</script>`;
const notices = formatNotices(noticesOfBundles([page.metafile, worker.metafile], ROOT));
const parts = [
  `<style>${textOf(page, '.css')}</style>`,
  asData('worker', textOf(worker, '.js')),
  asData('notices', `${readFileSync(join(ROOT, 'LICENSE'), 'utf8')}\n${notices}`),
  `<script>${textOf(page, '.js')}</script>`,
];
const template = readFileSync(join(ROOT, 'src/page/playground/playground.html'), 'utf8');
writeFileSync(
  target,
  template.replace('PARTS', () => parts.join('\n')),
);
if (noticesFile !== undefined) writeFileSync(noticesFile, notices);
