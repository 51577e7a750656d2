/** The worker thread of bcrypt.ts. It answers each password and hash with whether they match. */
import { parentPort } from 'node:worker_threads';
import { compareSync } from 'bcryptjs';

parentPort?.on('message', ({ password, hash }: { password: string; hash: string }) =>
  parentPort?.postMessage(compareSync(password, hash)),
);
