import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { dnsWarnings, parseDnsSettings } from '../../../src/api/skein/dns-settings.js';

describe('the settings of cluster DNS', () => {
  it('keep the good entries beside faulty ones', () => {
    const { stubDomains, upstreams, problems } = parseDnsSettings({
      stubDomains:
        '{"TS.net.": ["192.0.2.1", "[2001:db8::1]:54", "2001:db8::2"], "a": ["ns.example"], "b": ["192.0.2.1:0"]}',
      upstreamNameservers: '"192.0.2.1"',
    });
    const servers = [
      { ip: '192.0.2.1', port: 53 },
      { ip: '2001:db8::1', port: 54 },
      { ip: '2001:db8::2', port: 53 },
    ];
    assert.deepEqual([[...stubDomains], upstreams], [[['ts.net', servers]], []]);
    assert.deepEqual(problems, [
      'data.upstreamNameservers is ignored: expected a list of 1 to 3 servers',
      'data.stubDomains["a"] is ignored: "ns.example" is not IP or IP:PORT',
      'data.stubDomains["b"] is ignored: "192.0.2.1:0" is not IP or IP:PORT',
    ]);
  });

  it('take nothing but names and addresses from any text', async () => {
    const text = fc.oneof(
      fc.string(),
      fc.json(),
      fc.dictionary(fc.domain(), fc.jsonValue()).map((one) => JSON.stringify(one)),
    );
    await fc.assert(
      fc.property(fc.record({ stubDomains: text, upstreamNameservers: text, rewrites: text }), (data) => {
        for (const word of [...parseDnsSettings(data).rewrites].flat()) assert.match(word, /^[-*.:a-z\d]+$/);
      }),
    );
  });

  it("are pointed out to whoever writes CoreDNS's", () => {
    const warningsIn = (namespace: string) => dnsWarnings({ metadata: { namespace, name: 'coredns-custom' } });
    assert.match(warningsIn('kube-system').join(), /kube-system\/kube-dns/);
    assert.deepEqual(warningsIn('default'), []);
  });
});
