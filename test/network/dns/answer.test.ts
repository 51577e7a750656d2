/** Tests of Kubernetes' DNS specification 1.1.0, sentence by sentence: queries and the records that answer them. */
import type { Answer, RecordType } from 'dns-packet';
import test from 'ava';

import { SOURCE_CLUSTER_LABEL } from '#src/api/clusterset.ts';
import { resolveClusterName } from '#src/network/dns/answer.ts';
import type { Endpoint, EndpointSlice } from '#src/api/objects/service.ts';
import { pod, service, slice, viewFrom } from './objects.ts';

/** Builds one cluster's EndpointSlice for the headless Service `ring`, which several clusters export. */
const ofCluster = (cluster: string, endpoints: Endpoint[]): EndpointSlice => {
  const made = slice('ring-clusterset', endpoints);
  return {
    ...made,
    metadata: { ...made.metadata, labels: { ...made.metadata.labels, [SOURCE_CLUSTER_LABEL]: cluster } },
  };
};

const view = viewFrom({
  services: [
    service('web', {
      clusterIP: '10.65.0.7',
      clusterIPs: ['10.65.0.7', 'fd00:1::7'],
      ports: [{ name: 'http', port: 80 }, { port: 9 }],
    }),
    service('web-clusterset', { clusterIP: '10.65.0.8', ports: [{ name: 'http', port: 80 }] }),
    service('ring-clusterset', { clusterIP: 'None', ports: [{ name: 'db', port: 5432 }] }),
    service('db', { clusterIP: 'None', ports: [{ name: 'db', port: 5432 }] }),
    service('eager', { clusterIP: 'None', publishNotReadyAddresses: true }),
    service('empty', { clusterIP: 'None', ports: [{ name: 'db', port: 5432 }] }),
    service('old', { type: 'ExternalName', externalName: 'db.example.com' }),
    service('near', { type: 'ExternalName', externalName: 'web.shop.svc.cluster.local' }),
    service('circle', { type: 'ExternalName', externalName: 'circle.shop.svc.cluster.local' }),
    service('number', { type: 'ExternalName', externalName: '192.0.2.1' }),
    service('long', { type: 'ExternalName', externalName: `${'a'.repeat(64)}.example.com` }),
  ],
  slices: [
    slice('db', [
      { addresses: ['10.64.0.3'], hostname: 'db-1', conditions: { ready: true } },
      { addresses: ['10.64.0.2'], hostname: 'db-0' },
      { addresses: ['10.64.0.4'], conditions: { ready: true } },
      { addresses: ['10.64.0.5'], hostname: 'db-2', conditions: { ready: false, serving: true, terminating: true } },
    ]),
    slice('db', [{ addresses: ['fd00:1::2'], hostname: 'db-0' }], { addressType: 'IPv6' }),
    slice('eager', [{ addresses: ['10.64.0.6'], hostname: 'first', conditions: { ready: false } }]),
    ofCluster('berlin', [{ addresses: ['10.65.1.1'], hostname: 'db-0' }]),
    ofCluster('cairo', [
      { addresses: ['10.65.1.2'], hostname: 'db-0' },
      { addresses: ['10.64.0.2'], hostname: 'db-0' },
    ]),
    slice('empty', [{ addresses: ['10.64.0.9'], conditions: { ready: false } }]),
  ],
  pods: [pod('one', '10.64.0.2'), pod('agent', '10.0.0.1', { hostNetwork: true }), pod('six', 'fd00:1::2')],
});

const told = (record: Answer): string => {
  if (record.type === 'SRV')
    return `${record.data.priority} ${record.data.weight} ${record.data.port} ${record.data.target}`;
  return 'data' in record && typeof record.data === 'string' ? record.data : record.type;
};

function asked(name: string, type: string): string {
  const reply = resolveClusterName({ name, type: type as RecordType }, view);
  if (reply === undefined) return 'not ours';
  const next = reply.next ? [`ask ${reply.next.name}`] : [];
  const answers = [...reply.answers.map(told), ...next];
  if (answers.length === 0)
    return `${reply.code === 'NOERROR' ? 'NODATA' : reply.code} ${reply.authorities.map(told).join()}`;
  return answers.join(' | ');
}

const END = 'shop.svc.cluster.local';
const SET = 'shop.svc.clusterset.local';
const rows: [string, string, string, string][] = [
  ['2.2 the version of the schema', 'dns-version.cluster.local', 'TXT', '1.1.0'],
  ['2.3.1 the address of a Service', `web.${END}`, 'A', '10.65.0.7'],
  ['2.3.1 in both families', `web.${END}`, 'AAAA', 'fd00:1::7'],
  ['names are case-insensitive', `WEB.Shop.SVC.cluster.LOCAL.`, 'A', '10.65.0.7'],
  ['KEP-1645: a Service of several clusters', 'web.shop.svc.clusterset.local', 'A', '10.65.0.8'],
  [
    'KEP-1645: a named port of a Service',
    '_http._tcp.web.shop.svc.clusterset.local',
    'SRV',
    '0 100 80 web.shop.svc.clusterset.local',
  ],
  ['KEP-1645: a headless Service', `ring.${SET}`, 'A', '10.64.0.2 | 10.65.1.1 | 10.65.1.2'],
  ['KEP-1645: an endpoint of one cluster', `db-0.berlin.ring.${SET}`, 'A', '10.65.1.1'],
  ['KEP-1645: an endpoint that the cluster does not have', `db-1.berlin.ring.${SET}`, 'A', 'NXDOMAIN SOA'],
  ['KEP-1645: the name of a cluster alone is reserved', `berlin.ring.${SET}`, 'A', 'NXDOMAIN SOA'],
  [
    'KEP-1645: the ports of the endpoints',
    `_db._tcp.ring.${SET}`,
    'SRV',
    `0 50 5432 db-0.cairo.ring.${SET} | 0 50 5432 db-0.berlin.ring.${SET}`,
  ],
  ['KEP-1645: a Service that no cluster exports', `db.${SET}`, 'A', 'NXDOMAIN SOA'],
  ['KEP-1645: an unknown name in the zone is not forwarded', 'whoever.clusterset.local', 'A', 'NXDOMAIN SOA'],
  ['KEP-1645: Pods have no clusterset name', '10-64-0-2.shop.pod.clusterset.local', 'A', 'NXDOMAIN SOA'],
  ['KEP-1645: the version of the schema', 'dns-version.clusterset.local', 'TXT', '1.0.0'],
  ['KEP-1645: the zone', 'clusterset.local', 'SOA', 'SOA'],
  ['2.3.2 a named port', `_http._tcp.web.${END}`, 'SRV', `0 100 80 web.${END}`],
  ['2.3.2 a named port with the wrong protocol', `_http._udp.web.${END}`, 'SRV', 'NXDOMAIN SOA'],
  ['2.3.2 an SRV query without a port name', `web.${END}`, 'SRV', `0 100 80 web.${END}`],
  ['2.3.3 the name of a ClusterIP', '7.0.65.10.in-addr.arpa', 'PTR', `web.${END}`],
  ['2.3.3 in IPv6', `7.${'0.'.repeat(23)}1.0.0.0.0.0.d.f.ip6.arpa`, 'PTR', `web.${END}`],
  ['2.4.1 ready endpoints', `db.${END}`, 'A', '10.64.0.2 | 10.64.0.3 | 10.64.0.4'],
  ['2.4.1 in IPv6', `db.${END}`, 'AAAA', 'fd00:1::2'],
  ['2.4.1 no ready endpoint', `empty.${END}`, 'A', 'NXDOMAIN SOA'],
  ['2.4.1 one endpoint by its hostname', `db-0.db.${END}`, 'A', '10.64.0.2'],
  ['2.4.1 an endpoint without a hostname', `10-64-0-4.db.${END}`, 'A', '10.64.0.4'],
  ['2.4.1 a terminating endpoint', `db-2.db.${END}`, 'A', 'NXDOMAIN SOA'],
  ['publishNotReadyAddresses', `first.eager.${END}`, 'A', '10.64.0.6'],
  [
    '2.4.2 a port of each endpoint',
    `_db._tcp.db.${END}`,
    'SRV',
    `0 33 5432 db-0.db.${END} | 0 33 5432 db-1.db.${END} | 0 33 5432 10-64-0-4.db.${END}`,
  ],
  ['2.4.3 the name of an endpoint', '2.0.64.10.in-addr.arpa', 'PTR', `db-0.db.${END}`],
  [
    '2.4.3 an endpoint without a hostname has no PTR record, and the query is not forwarded',
    '4.0.64.10.in-addr.arpa',
    'PTR',
    'NXDOMAIN SOA',
  ],
  ['2.5 an external name', `old.${END}`, 'A', 'db.example.com | ask db.example.com'],
  ['2.5 the alias itself', `old.${END}`, 'CNAME', 'db.example.com'],
  ['an ExternalName that points into the cluster', `near.${END}`, 'A', `web.${END} | 10.65.0.7`],
  ['an ExternalName that is an IP address', `number.${END}`, 'A', 'NXDOMAIN SOA'],
  ['an ExternalName with a DNS label that is too long', `long.${END}`, 'A', 'NXDOMAIN SOA'],
  ['a Pod by its address', '10-64-0-2.shop.pod.cluster.local', 'A', '10.64.0.2'],
  ['a Pod by its IPv6 address', 'fd00-1--2.shop.pod.cluster.local', 'AAAA', 'fd00:1::2'],
  ['a Pod of another namespace', '10-64-0-2.default.pod.cluster.local', 'A', 'NXDOMAIN SOA'],
  ['an existing name of another type', `web.${END}`, 'MX', 'NODATA SOA'],
  ['a name that has only subdomains', 'svc.cluster.local', 'A', 'NODATA SOA'],
  ['a namespace', 'default.svc.cluster.local', 'A', 'NODATA SOA'],
  ['a namespace that is not there', 'web.nowhere.svc.cluster.local', 'A', 'NXDOMAIN SOA'],
  ["the protocol label above a Service's ports", `_tcp.web.${END}`, 'A', 'NODATA SOA'],
  ['the zone', 'cluster.local', 'SOA', 'SOA'],
  ["the zone's name server", 'cluster.local', 'NS', 'ns.dns.cluster.local'],
  ["the address of the zone's name server", 'ns.dns.cluster.local', 'A', '10.65.0.10'],
  ['other names', 'example.com', 'A', 'not ours'],
  ['a name that only ends with the same characters as the zone', 'mycluster.local', 'A', 'not ours'],
  ['other addresses', '1.2.0.192.in-addr.arpa', 'PTR', 'not ours'],
  ['an invalid address', '1.2.0.999.in-addr.arpa', 'PTR', 'not ours'],
];

for (const [what, name, type, want] of rows)
  test(`DNS answers ${name} ${type} as expected: ${what}`, (t) => {
    t.is(asked(name, type), want);
  });

test('a DNS answer for names that refer to each other in a cycle is finite', (t) => {
  t.true(asked(`circle.${END}`, 'A').split(' | ').length < 12);
});

test('an SRV answer includes the addresses of its targets as additional records', (t) => {
  const reply = resolveClusterName({ name: `_db._tcp.db.${END}`, type: 'SRV' }, view);
  t.deepEqual(reply?.additionals.map(told), ['10.64.0.2', 'fd00:1::2', '10.64.0.3', '10.64.0.4']);
});
