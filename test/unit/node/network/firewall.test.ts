import assert from 'node:assert/strict';
import { mkdtemp, readdir, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Command } from '../../../../src/platform/host/command.js';
import { Firewall, refusedPorts } from '../../../../src/node/network/firewall.js';
import { filteringTables, missingRules } from '../../../../src/node/network/nftables-tables.js';

const settings = { bridge: 'skein0', clusterCidr: '10.244.0.0/16', tcpPorts: [6443, 7443, 10250], vxlanPort: 8472 };

/** What `ufw enable` makes, as `iptables-save` shows it. */
const ufw = (...rules: string[]) => `*filter
:INPUT DROP [0:0]
:ufw-user-input - [0:0]
-A INPUT -m comment --comment "skein network" -j SKEIN-INPUT
-A INPUT -j ufw-before-input
-A SKEIN-INPUT -i skein0 -p tcp -m multiport --dports 53,6443,10250 -j ACCEPT
-A ufw-before-input -i lo -j ACCEPT
-A ufw-before-input -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT
-A ufw-before-input -p icmp -m icmp --icmp-type 8 -j ACCEPT
-A ufw-before-input -p udp -m udp --sport 67 --dport 68 -j ACCEPT
-A ufw-before-input -j ufw-user-input
${rules.join('\n')}
COMMIT
`;

describe('the firewall of a machine', () => {
  const all = ['6443/tcp', '7443/tcp', '10250/tcp', '8472/udp'];

  it('is read for what other machines ask', () => {
    assert.deepEqual(refusedPorts('*filter\n:INPUT ACCEPT [0:0]\nCOMMIT\n', settings), []);
    assert.deepEqual(refusedPorts(ufw(), settings), all);
    const some = [
      '-A ufw-user-input -p tcp -m tcp --dport 6443 -j ACCEPT',
      '-A ufw-user-input -p udp -m udp --dport 8000:9000 -j ACCEPT',
    ];
    assert.deepEqual(refusedPorts(ufw(...some), settings), ['7443/tcp', '10250/tcp']);
    assert.deepEqual(refusedPorts(ufw('-A ufw-user-input -s 10.0.0.0/24 -j ACCEPT'), settings), []);
  });

  const machine = (outputs: Record<string, string | (() => string)>) => {
    const calls: string[] = [];
    const command: Command = {
      run(program, args) {
        const line = [program, ...args].join(' ');
        calls.push(line);
        const output = outputs[line];
        const stdout = typeof output === 'function' ? output() : output;
        return Promise.resolve({ code: stdout === undefined ? 1 : 0, stdout: stdout ?? '', stderr: 'no bus' });
      },
    };
    return { calls, firewall: new Firewall(command, { ...settings, firewalldDir: directory }) };
  };
  let directory: string;
  beforeEach(async () => {
    directory = await mkdtemp(join(tmpdir(), 'skein-firewalld-'));
  });
  afterEach(() => rm(directory, { recursive: true }));

  it('says what to open, in one line', async () => {
    const { firewall } = machine({});
    assert.equal(
      await firewall.admit(ufw()),
      'the firewall of this machine refuses 6443/tcp, 7443/tcp, 10250/tcp, 8472/udp to others: ' +
        'ufw allow 6443/tcp; ufw allow 7443/tcp; ufw allow 10250/tcp; ufw allow 8472/udp',
    );
    const open = ufw('-A ufw-user-input -p tcp -m multiport --dports 6443,7443,10250 -j ACCEPT').concat(
      '-A ufw-user-input -p udp -m udp --dport 8472 -j ACCEPT\n',
    );
    assert.equal(await firewall.admit(open), undefined);
    assert.match(
      (await firewall.admit(open, { served: [80, 443] })) ?? '',
      /refuses 80\/tcp, 443\/tcp to others: ufw /,
    );
    assert.equal(await firewall.admit('*filter\n:INPUT ACCEPT [0:0]\nCOMMIT\n'), undefined);
  });

  const TABLE = 'nft list table inet firewalld';
  const RELOAD = 'firewall-cmd --reload';

  /** As firewall-cmd 2.3.1 prints a zone, without the fields that are not read. */
  const zone = (title: string, fields: Record<string, string> = {}, ...rules: string[]) => {
    const all = {
      target: 'default',
      interfaces: '',
      sources: '',
      services: '',
      ports: '',
      ...fields,
      'rich rules': '',
    };
    const lines = Object.entries(all).map(([name, value]) => `  ${name}: ${value}`);
    return [title, ...lines, ...rules.map((rule) => `\t${rule}`), '\n'].join('\n');
  };
  const PODS = zone('skein (active)', { target: 'ACCEPT', interfaces: 'skein0', sources: '10.244.0.0/16' });
  const OPEN = zone('public (default, active)', { ports: '6443/tcp 7443/tcp 10000-11000/tcp 8472/udp' });
  const firewalld = (zones: () => string) =>
    machine({
      [TABLE]: zones,
      [RELOAD]: '',
      'firewall-cmd --list-all-zones': zones,
      'firewall-cmd --get-default-zone': 'public\n',
      'firewall-cmd --get-active-policies': 'skein-pods\n  ingress-zones: ANY\n  egress-zones: skein\n',
      'firewall-cmd --info-service=kube-control-plane': 'kube-control-plane\n  ports: \n  includes: kube-apiserver\n',
      'firewall-cmd --info-service=kube-apiserver': 'kube-apiserver\n  ports: 6443/tcp\n  includes: \n',
    });

  it('that is firewalld is configured for pods permanently, and reloaded once', async () => {
    let zones = OPEN;
    const { calls, firewall } = firewalld(() => zones);
    const reloads = () => calls.splice(0).filter((call) => call === RELOAD).length;
    await firewall.admit('');
    assert.equal(reloads(), 1);
    const written = await readFile(join(directory, 'zones/skein.xml'), 'utf8');
    assert.match(
      written,
      /<zone target="ACCEPT">[^]*<interface name="skein0"\/>\s+<source address="10.244.0.0\/16"\/>/,
    );
    assert.match(await readFile(join(directory, 'policies/skein-pods.xml'), 'utf8'), /<egress-zone name="skein"\/>/);
    assert.match((await firewall.admit('')) ?? '', /refuses traffic of pods.*: it does not apply zones\/skein.xml/);
    zones = OPEN + PODS;
    assert.deepEqual([await firewall.admit(''), reloads()], [undefined, 0]);
    await firewall.admit('');
    assert.deepEqual(calls, [TABLE]);
    await firewall.withdraw();
    assert.deepEqual([await readdir(join(directory, 'zones')), reloads()], [[], 1]);
  });

  it('that is firewalld and does not answer is reported', async () => {
    const { firewall } = machine({ [TABLE]: '' });
    assert.match(
      (await firewall.admit('')) ?? '',
      /refuses traffic of pods, and could not be configured for them: no bus$/,
    );
  });

  it('that is firewalld is asked which ports are closed in the zone that other machines enter', async () => {
    const refused = async (uplink: string, ...zones: string[]) =>
      /^firewalld refuses (.*) to others/.exec(
        (await firewalld(() => PODS + zones.join('')).firewall.admit('', { uplink })) ?? '',
      )?.[1];
    const some = zone(
      'public',
      { services: 'kube-control-plane' },
      'rule family="ipv4" source address="10.0.0.0/8" port port="7443" protocol="tcp" accept',
    );
    const home = zone('home', { target: 'ACCEPT', interfaces: 'eth1' });
    assert.equal(await refused('eth0', some, home), '10250/tcp, 8472/udp');
    assert.equal(await refused('eth1', some, home), undefined);
    assert.equal(await refused('eth0', some, zone('trusted', { target: 'ACCEPT', sources: '10.0.0.0/24' })), undefined);
  });

  describe('that is a table of nftables', () => {
    const table = (...accepted: string[]) => `table inet filter {
\tchain input {
\t\ttype filter hook input priority 0; policy drop;
\t\tiif "lo" accept
\t\tct state 0x2,0x4 accept
${accepted.map((rule) => `\t\t${rule}\n`).join('')}\t}

\tchain forward {
\t\ttype filter hook forward priority 0; policy accept;
\t\tcounter packets 0 bytes 0 reject with icmpx 3
\t}
}
`;
    const needs = { bridge: 'skein0', ranges: ['10.244.0.0/16', 'fd00:1::/48'], ports: all };

    it('is found among those of others', () => {
      const own = table().replaceAll('inet filter', 'inet skein-policy');
      const open = table().replaceAll('inet filter', 'inet mangle').replaceAll(' hook ', ' at ');
      assert.deepEqual(filteringTables(own + table() + open), ['filter']);
    });

    it('is told of the rules that it lacks, ready to be typed', () => {
      assert.deepEqual(missingRules('filter', table(), needs), [
        'nft insert rule inet filter input iifname skein0 accept',
        "nft insert rule inet filter input tcp dport '{ 6443, 7443, 10250 }' accept",
        "nft insert rule inet filter input udp dport '{ 8472 }' accept",
        'nft insert rule inet filter forward ip saddr 10.244.0.0/16 accept',
        'nft insert rule inet filter forward ip6 saddr fd00:1::/48 accept',
        'nft insert rule inet filter forward ip daddr 10.244.0.0/16 accept',
        'nft insert rule inet filter forward ip6 daddr fd00:1::/48 accept',
      ]);
    });

    it('lacks nothing with them, or where machines of the network are let in', () => {
      const pods = ['saddr', 'daddr'].flatMap((end) => [
        `ip ${end} 10.244.0.0/16 accept`,
        `ip6 ${end} fd00:1::/48 accept`,
      ]);
      const ports = ['tcp dport { 22, 6443-7443, 10250 } accept', 'udp dport 8472 accept'];
      assert.deepEqual(missingRules('filter', table('iifname "skein0" accept', ...ports, ...pods), needs), []);
      assert.deepEqual(
        missingRules('filter', table('iifname "skein0" accept', 'ip saddr 192.0.2.0/24 accept', ...pods), needs),
        [],
      );
    });
  });
});
