/** Finds a program as a shell does. The product's `findProgram` looks only in the system's directories. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';

export const onPath = (program: string): string | undefined =>
  (process.env['PATH'] ?? '')
    .split(':')
    .map((directory) => join(directory, program))
    .find((path) => existsSync(path));
