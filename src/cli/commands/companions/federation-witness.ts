/**
 * `kontiki federation witness`: runs a process that casts the tie-breaking vote between two clusters. It runs in the
 * foreground until it is stopped.
 */
import { resolve } from 'node:path';
import { createClock } from '#src/drivers/clock.ts';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import { createDisk } from '#src/drivers/disk/disk.ts';
import { createHttp } from '#src/drivers/http/http.ts';
import { createLog } from '#src/drivers/log/log.ts';
import { createRandom } from '#src/drivers/random.ts';
import { createTransport } from '#src/drivers/transport.ts';
import { startFederationWitness } from '#src/federation/witness.ts';
import { type ParsedFlags } from '../../usage.ts';
import { createGitIgnoredDirectory } from '#src/host/cluster-files.ts';
import { formatKontikiVersion } from '#src/node/version.ts';

export async function runFederationWitness(flags: ParsedFlags, given: { data: string; as: string }): Promise<number> {
  const directory = resolve(given.data);
  await createGitIgnoredDirectory(directory);
  const { region, zone } = flags.values;
  const over = Promise.withResolvers<number>();
  const witness = await startFederationWitness({
    ports: {
      clock: createClock(),
      random: createRandom(),
      crypto: createCrypto(),
      disk: createDisk(directory),
      http: createHttp(),
      transport: createTransport(),
      log: createLog({ level: 'info' }),
    },
    invitation: flags.positionals[0],
    as: given.as,
    place: {
      ...(typeof region === 'string' ? { region } : {}),
      ...(typeof zone === 'string' ? { zone } : {}),
    },
    release: formatKontikiVersion(undefined),
    onFatal: (fault) => {
      console.error(fault.message);
      over.resolve(1);
    },
  });
  console.log(
    `${witness.membership.cluster} is a witness of the federation ${witness.membership.federationName}; press Ctrl-C to stop it`,
  );
  for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, () => over.resolve(0));
  const code = await over.promise;
  await witness.stop();
  return code;
}
