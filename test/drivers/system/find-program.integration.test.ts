import { execFileSync } from 'node:child_process';
import { findProgram } from '#src/drivers/system/commands.ts';
import { needs } from '#test/support/needs.ts';
import { isPrivilegedRoot } from '#test/support/privileges.ts';

needs('root and unshare', isPrivilegedRoot && findProgram('unshare') !== undefined)(
  "findProgram finds a program in /usr/local/bin, but prefers the system's program of the same name",
  (t) => {
    const module = import.meta.resolve('#src/drivers/system/commands.ts');
    const program = `const { findProgram } = await import('${module}'); console.log(findProgram('only-local'), findProgram('env'))`;
    // Node.js itself may be in /usr/local/bin, which the mount hides.
    const script = `exec 3<"$0"; mount -t tmpfs tmpfs /usr/local/bin && cp /bin/true /usr/local/bin/only-local &&
      cp /bin/true /usr/local/bin/env && exec /proc/self/fd/3 --input-type=module -e "$1"`;
    const output = execFileSync('unshare', ['--mount', 'sh', '-c', script, process.execPath, program]);
    t.is(output.toString().trim(), '/usr/local/bin/only-local /usr/bin/env');
  },
);
