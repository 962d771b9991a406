import assert from 'node:assert/strict';
import { silentLogger } from '../../../../../src/base/log.js';
import { dnsChallenges } from '../../../../../src/control/controllers/gateway/acme/dns-challenges.js';
import type { DnsNetwork } from '../../../../../src/dns-providers/network.js';
import type { DnsProvider } from '../../../../../src/dns-providers/settings.js';
import { ManualClock } from '../../../../simulator/manual-clock.js';

/** `answerAt` gets the seconds since the record was added. Resolves with the seconds waited, and the warnings. */
async function publish(answerAt: (seconds: number) => boolean | Error) {
  const clock = new ManualClock();
  const beganMs = clock.monotonicMs();
  const seconds = () => (clock.monotonicMs() - beganMs) / 1000;
  const warnings: unknown[] = [];
  const log = {
    ...silentLogger,
    warn: (text: string, fields?: { error?: unknown }) => warnings.push(fields?.error ?? text),
  };
  const network: DnsNetwork = {
    zone: () =>
      Promise.resolve({
        read: () => Promise.resolve([]),
        wildcardFor: () => Promise.resolve([]),
        apply: () => Promise.resolve(),
      }),
    isPublished() {
      const answer = answerAt(seconds());
      return answer instanceof Error ? Promise.reject(answer) : Promise.resolve(answer);
    },
  };
  const providers = new Map([['example.com', {} as DnsProvider]]);
  const waited = dnsChallenges({ clock, log }, network, providers, new AbortController().signal)
    .publish(new Map([['example.com', 'answer']]))
    .then(seconds);
  await clock.advance(200_000);
  return [await waited, ...warnings];
}

describe('waiting for a DNS-01 record', () => {
  const failure = new Error('lookup failed');

  it('ends when the name servers have it, or with a warning after three minutes', async () => {
    assert.deepEqual(await publish((seconds) => seconds >= 50), [50]);
    assert.deepEqual(await publish(() => false), [180, 'a DNS-01 record was not seen on all name servers in time']);
  });

  it('logs once why no name server can be asked, and ends after 30 seconds', async () => {
    assert.deepEqual(await publish(() => failure), [30, 'lookup failed']);
  });

  it('outlasts a failure once a name server has answered', async () => {
    assert.deepEqual(await publish((seconds) => (seconds > 5 && seconds < 60 ? failure : seconds >= 60)), [
      60,
      'lookup failed',
    ]);
  });
});
