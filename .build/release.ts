/**
 * `npm run release -- vNUMBER` writes the files of a release to build/release: those of build.ts, the npm archive and
 * SHA256SUMS. It creates no tag and publishes nothing; .github/workflows/release.yml uploads the folder.
 */
import { execFileSync } from 'node:child_process';
import { mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { missingImageTools } from './image.ts';
import { whyNotReleasable } from './release-guard.ts';

const ROOT = fileURLToPath(new URL('../', import.meta.url));
const TARGET = join(ROOT, 'build/release');

function refuse(reason: string): never {
  console.error(`release: ${reason}`);
  process.exit(1);
}

const [tag, ...others] = process.argv.slice(2);
if (tag === undefined || others.length > 0) refuse("give one tag, as in 'npm run release -- v1.2.3'");
const reason = whyNotReleasable(ROOT, tag);
if (reason !== undefined) refuse(reason);
const missing = missingImageTools();
if (missing.length > 0) refuse(`the image would lack ${missing.join(', ')}; on Debian, run .build/install-image-tools`);

rmSync(TARGET, { recursive: true, force: true });
mkdirSync(TARGET, { recursive: true });
// npm always rebuilds dist/, and build.ts then reuses it.
execFileSync('npm', ['pack', '--loglevel=error', '--pack-destination', TARGET], { cwd: ROOT, stdio: 'inherit' });
execFileSync(process.execPath, ['.build/build.ts', '--into', TARGET], { cwd: ROOT, stdio: 'inherit' });
const sums = execFileSync('sha256sum', readdirSync(TARGET).toSorted(), { cwd: TARGET, encoding: 'utf8' });
writeFileSync(join(TARGET, 'SHA256SUMS'), sums);
console.log(sums.trimEnd());
