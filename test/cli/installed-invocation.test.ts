/** How an installed package names its own command. */
import { mkdirSync, mkdtempSync, realpathSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { installedInvocation } from '#src/local/self.ts';

test("it is kontiki only if the user's own PATH leads to this package", (t) => {
  const top = realpathSync(mkdtempSync(join(tmpdir(), 'kt-self-')));
  t.teardown(() => rmSync(top, { recursive: true }));
  for (const folder of ['bin', '.bin', 'kontiki/src']) mkdirSync(join(top, folder), { recursive: true });
  writeFileSync(`${top}/kontiki/src/kontiki.js`, '');
  for (const folder of ['bin', '.bin']) symlinkSync('../kontiki/src/kontiki.js', join(top, folder, 'kontiki'));
  t.is(installedInvocation(`${top}/kontiki/dist/`, `${top}/bin`), 'kontiki');
  t.is(installedInvocation(`${top}/kontiki/dist/`, `${top}/.bin`), 'npx kontiki');
  t.is(installedInvocation(`${top}/other/dist/`, `${top}/bin`), 'npx kontiki');
});
