import test from 'ava';
import { readFilesystemUsage, readKernelStatFiles } from '#src/telemetry/own/machine-files.ts';
import { emitFilesystemMetrics, emitHostMetrics, type KernelFileContents } from '#src/telemetry/own/machine.ts';

function told(texts: KernelFileContents): Record<string, number> {
  const found: Record<string, number> = {};
  emitHostMetrics(texts, (name, labels, value) => {
    if (value !== undefined) found[`${name}{${Object.values(labels).join()}}`] = value;
  });
  return found;
}

test("the kernel's /proc files are converted to series with node-exporter's names", (t) => {
  const found = told({
    '/proc/stat':
      'cpu  10 0 0 0\ncpu0 150 0 20 3000 5 0 1 2 0 0\nintr 77 1 2\nctxt 9\nbtime 1700000000\nprocesses 12\n',
    '/proc/loadavg': '0.50 0.40 0.30 1/234 5678\n',
    '/proc/meminfo': 'MemTotal:  2048 kB\nActive(anon):  1 kB\nHugePages_Total: 3\n',
    '/proc/diskstats': ' 8 0 sda 10 1 20 3000 11 2 40 5000 1 6000 7000 0 0\n 8 1 sda1 1 1 1 1 1 1 1 1 1 1 1\n',
    '/proc/net/dev':
      'Inter-|   Receive |  Transmit\n face |bytes\n  eth0:100 2 3 4 0 0 0 0 200 5 6 7 0 0 0 0\nveth1: 1 1 1 1 0 0 0 0 1 1 1 1 0 0 0 0\n',
    '/proc/net/netstat': 'TcpExt: SyncookiesSent TCPSynRetrans Other\nTcpExt: 1 2 3\n',
    '/proc/net/snmp': 'Tcp: RtoMin RetransSegs OutSegs\nTcp: 200 4 5\n',
    '/proc/sys/fs/file-nr': '1000\t0\t9999\n',
    '/proc/pressure/io': 'some avg10=0.00 avg60=0.00 avg300=0.00 total=2500000\nfull avg10=0 total=1000000\n',
    '/proc/mdstat':
      'Personalities : [raid1]\nmd0 : active raid1 sdb1[1](F) sda1[0]\n      1000 blocks [2/1] [_U]\n\nunused devices: <none>\n',
  });
  for (const [name, value] of Object.entries({
    'node_cpu_seconds_total{0,user}': 1.5,
    'node_cpu_seconds_total{0,idle}': 30,
    'node_cpu_seconds_total{0,steal}': 0.02,
    'node_boot_time_seconds{}': 1_700_000_000,
    'node_load5{}': 0.4,
    'node_memory_MemTotal_bytes{}': 2_097_152,
    'node_memory_Active_anon_bytes{}': 1024,
    'node_memory_HugePages_Total{}': 3,
    'node_disk_read_bytes_total{sda}': 10_240,
    'node_disk_io_time_seconds_total{sda}': 6,
    'node_disk_io_time_weighted_seconds_total{sda}': 7,
    'node_network_receive_bytes_total{eth0}': 100,
    'node_network_transmit_drop_total{eth0}': 7,
    'node_netstat_TcpExt_TCPSynRetrans{}': 2,
    'node_netstat_Tcp_RetransSegs{}': 4,
    'node_filefd_maximum{}': 9999,
    'node_pressure_io_waiting_seconds_total{}': 2.5,
    'node_md_disks_required{md0}': 2,
    'node_md_disks{md0,active}': 1,
    'node_md_disks{md0,failed}': 1,
  }))
    t.is(found[name], value, name);
  t.false(Object.keys(found).some((name) => /sda1|veth|Other|RtoMin|\{cpu/.test(name)));
  t.deepEqual(told({}), {}, 'a machine that tells nothing');
});

test("this machine's real CPU, memory and file system metrics are read", async (t) => {
  const found = told(readKernelStatFiles());
  t.true((found['node_memory_MemTotal_bytes{}'] ?? 0) > 0);
  t.true((found['node_cpu_seconds_total{0,user}'] ?? 0) > 0);
  const names = new Set<string>();
  emitFilesystemMetrics(readFilesystemUsage(), (name, { mountpoint }) => names.add(`${name} ${mountpoint}`));
  t.true(names.has('node_filesystem_avail_bytes /'));
});
