/** `kontiki report`: writes one archive for a bug report. It needs no running cluster. */
import { gzipSync } from 'node:zlib';
import { buildTarArchive, type TarEntry } from '#src/drivers/engines/tar.ts';
import { prepareOutputFile } from '#src/host/output-file.ts';
import { clusterFileLayoutOf } from '#src/local/layout.ts';
import { collectBugReport } from '../../report/contents.ts';
import { DATA_FLAG, readFlags, readTextFlag, type FlagTable } from '../../usage.ts';

const FOLDER = 'kontiki-report';

export const BUG_REPORT_FLAGS = {
  data: DATA_FLAG,
  config: {
    type: 'string',
    value: 'FILE',
    meaning: 'the settings file of a stopped node that runs under a supervisor',
  },
  'log-file': { type: 'string', value: 'FILE', meaning: "that node's log file, if it is not in the journal" },
} as const satisfies FlagTable;

export async function bugReportCommand(args: string[]): Promise<number> {
  const flags = readFlags(args, BUG_REPORT_FLAGS, 'optional');
  const time = new Date().toISOString().slice(0, 19).replaceAll(/[-:]/g, '');
  const [path = `${FOLDER}-${time}Z.tar.gz`] = flags.positionals;
  const output = await prepareOutputFile(path, { isSecret: true });
  const { files, missing } = await collectBugReport(
    clusterFileLayoutOf(readTextFlag(flags, 'data', DATA_FLAG.default)),
    {
      settings: readTextFlag(flags, 'config', ''),
      log: readTextFlag(flags, 'log-file', ''),
    },
  );
  const entries = [...files].map(([name, text]): TarEntry => ({
    path: `${FOLDER}/${name}`,
    type: 'file',
    content: Buffer.from(text),
    mode: 0o644,
  }));
  const archive = gzipSync(await buildTarArchive(entries));
  await output.write(archive);
  // The archive itself may be going to the standard output.
  const printLine = output.isPlain ? console.log : console.error;
  printLine(`${path}: ${files.size} files, ${Math.ceil(archive.length / 1024)} KiB`);
  for (const one of missing) printLine(`  without ${one}`);
  printLine('Keys and tokens are removed. It names your machines, addresses and objects: read it before you share it.');
  return 0;
}
