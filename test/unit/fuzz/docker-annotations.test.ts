/** The pod annotations that `skein up` writes, and the reports about images: any user and any image can fill them. */
import assert from 'node:assert/strict';
import { posix } from 'node:path';
import * as fc from 'fast-check';
import {
  DNS_ALIASES,
  dnsAliasesOf,
  MAX_DNS_ALIASES,
  MAX_RESTARTS,
  maxRestartsOf,
  STOP_SIGNAL,
  ULIMIT_NAMES,
  ULIMITS,
} from '../../../src/api/skein/docker-annotations.js';
import { imageReportText, imageSettingsOf, parseImageReport } from '../../../src/api/skein/image-settings.js';
import type { Pod } from '../../../src/api/types/core-v1.js';
import { ContainerConfigError } from '../../../src/node/kubelet/environment.js';
import { hostsFile } from '../../../src/node/kubelet/pod-network-files.js';
import { processSettings } from '../../../src/node/kubelet/process-settings.js';
import { imagesWith, translated } from '../compose/project.js';
import { ComposeError } from '../../../src/compose/problems.js';
import { fuzz, mutated } from './fuzz.js';

const texts = (...seeds: string[]) => fc.oneof(mutated(seeds).map(String), fc.string({ unit: 'binary' }));
const podWith = (key: string, value: string): Pod => ({ metadata: { name: 'p', annotations: { [key]: value } } });

/** Undefined if the value is refused in the way that the pod's status reports. */
function settingsOf(key: string, value: string) {
  try {
    return processSettings(podWith(key, value), { name: 'web' });
  } catch (error) {
    assert.ok(error instanceof ContainerConfigError && error.message.length < 500, String(error));
    return undefined;
  }
}

const CONFIG = {
  Volumes: { '/data': {}, 'var/../lib/': {} },
  ExposedPorts: { '80/tcp': {} },
  Healthcheck: { Test: ['CMD', 'check'], Interval: 5e9, Timeout: 1, StartPeriod: 0, StartInterval: 1e9, Retries: 3 },
};
const amounts = fc.oneof(fc.jsonValue({ maxDepth: 1 }), fc.double(), fc.maxSafeInteger());
const lists = (...seeds: string[]) =>
  fc.oneof(fc.array(texts(...seeds)), fc.dictionary(texts(...seeds), fc.constant({})), fc.jsonValue({ maxDepth: 1 }));
const configs = fc.oneof(
  { weight: 1, arbitrary: fc.jsonValue() },
  {
    weight: 5,
    arbitrary: fc.record({
      Volumes: lists('/data', 'var/../lib/', '/a,b', '/data/$(X)', '/proc/1', '/'.padEnd(9_000, 'a')),
      ExposedPorts: lists('80/tcp', '53/udp', '99999', '0'),
      Healthcheck: fc.record({
        Test: fc.oneof(fc.constant(['CMD', 'check']), lists('CMD', 'NONE')),
        ...Object.fromEntries(
          ['Interval', 'Timeout', 'StartPeriod', 'StartInterval', 'Retries'].map((key) => [key, amounts]),
        ),
      }),
    }),
  },
);

describe("fuzzing of the annotations for Docker's behaviour", function () {
  this.timeout(60_000);

  it('a stop signal is one that Linux has, or is refused', async () => {
    await fuzz(
      texts('SIGQUIT', 'usr1', '15', 'SIGRTMIN+3', 'RTMAX-1'),
      (value) => {
        const signal = settingsOf(STOP_SIGNAL, value)?.stopSignal;
        if (signal === undefined) return;
        assert.ok(Number.isInteger(signal) && signal >= (/rt(min|max)/i.test(value) ? 34 : 1) && signal <= 64);
      },
      ['RTMIN-25', 'RTMAX-60', ''],
    );
  });

  it('limits have known names and exact numbers, and raise no priority, or are refused', async () => {
    await fuzz(texts('nofile=1024:4096,memlock=-1:-1', 'rtprio=99:99', 'core=0:999999999999999'), (value) => {
      for (const { name, soft, hard } of settingsOf(ULIMITS, value)?.ulimits ?? []) {
        assert.ok(ULIMIT_NAMES.includes(name) && name !== 'rtprio' && name !== 'nice');
        assert.ok([soft, hard].every((limit) => Number.isSafeInteger(limit) && limit >= -1));
      }
    });
  });

  it('a limit on restarts is a whole number, or there is none', async () => {
    await fuzz(texts('0', '3', '2147483647', '-1', '1e3'), (value) => {
      const limit = maxRestartsOf(podWith(MAX_RESTARTS, value).metadata, 'web');
      assert.ok(
        limit === undefined || (Number.isSafeInteger(limit) && String(limit) === value.replace(/^0+(?=.)/, '')),
      );
    });
  });

  it('aliases add only names to the hosts file, and no line or address', async () => {
    const fileOf = (value: string) => hostsFile(podWith(DNS_ALIASES, value), ['10.244.0.5'], 'p', '', '');
    await fuzz(texts('db,my_db.local', 'a\n10.0.0.1 b', 'a,'.repeat(100)), (value) => {
      assert.ok(dnsAliasesOf(podWith(DNS_ALIASES, value).metadata).length <= MAX_DNS_ALIASES);
      const added = fileOf(value).slice(fileOf('').length - 1);
      assert.match(added, /^[\t a-z0-9_.-]*\n$/);
    });
  });

  it("an image's settings are absolute paths and whole numbers, and survive the report", async () => {
    await fuzz(configs, (config) => {
      const settings = imageSettingsOf(config);
      assert.ok(settings.Volumes.every((path) => path !== '/' && path === posix.resolve('/', path)));
      const { Test: _, ...numbers } = settings.Healthcheck ?? {};
      assert.ok(Object.values<number>(numbers).every((one) => Number.isSafeInteger(one) && one >= 0));
      const text = imageReportText({ id: 'sha256:1', settings });
      assert.ok(text.length <= 16_384);
      // A report that is too long must not claim that the image has fewer volumes.
      const read = parseImageReport(text)?.settings;
      if (read) assert.deepEqual({ ...read, ExposedPorts: [] }, { ...settings, ExposedPorts: [] });
    });
  });

  it('a damaged report is none, or one that reads the same again', async () => {
    await fuzz(texts(imageReportText({ id: 'sha256:1', settings: imageSettingsOf(CONFIG) })), (text) => {
      const report = parseImageReport(text);
      if (report) assert.deepEqual(parseImageReport(JSON.stringify(report)), report);
    });
  });

  it("any image's settings are translated, or refused with the service's name", async () => {
    await fuzz(configs, (config) => {
      try {
        const knownImages = imagesWith({ web: config as object });
        const { container } = translated('services: {web: {image: web, expose: [80]}}', {}, { knownImages });
        const { readinessProbe = {}, startupProbe } = container('web');
        const numbers = [readinessProbe, startupProbe].flatMap(Object.values).filter((one) => typeof one === 'number');
        assert.ok(numbers.every((one) => Number.isInteger(one) && one >= 1 && one < 2 ** 31));
      } catch (error) {
        if (!(error instanceof ComposeError)) throw error;
        assert.match(error.message, /services\.web/);
      }
    });
  });
});
