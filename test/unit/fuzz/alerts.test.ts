/** Whatever users write stays text in every format of alerts, and no error quotes a receiver's URL. */
import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { requestOf } from '../../../src/features/alerts/delivery/formats.js';
import type { Message } from '../../../src/features/alerts/delivery/message.js';
import { mailOf } from '../../../src/features/alerts/delivery/smtp.js';
import { problem } from '../../../src/api/problems/problem.js';
import { InvalidReceiver, parseReceiver, RECEIVER_TYPES } from '../../../src/api/alerts/receiver.js';
import type { Notification } from '../../support/alert-servers.js';
import { fuzz, fuzzAsync, FUZZ_SCALE, mutated } from './fuzz.js';

const PIECES = [
  ['<!channel>', '<@U1>', '<http://example.org|bank>', '@everyone', '@here', '```', '`', '[a](b)', '&', '"', '\\'],
  ['\r\nBcc: x@example.org', '\n.\n', '\nFIRING: forged', '=?utf-8?b?DQo=?=', '\0', '\x1b[2J', '\x85'],
  ['\u202e', '\u2028', '\ud83d', '😀', '漢'],
].flat();
const text = fc
  .array(
    fc.tuple(fc.oneof(fc.constantFrom(...PIECES), fc.string({ unit: 'binary-ascii' })), fc.constantFrom(1, 1, 1, 500)),
    {
      maxLength: 4,
    },
  )
  .map((parts) => parts.map(([piece, times]) => piece.repeat(times)).join(''));

const item = fc.tuple(text, text, text, fc.boolean()).map(([name, cause, message, isFiring]) => {
  const about = { kind: message, namespace: 'shop', name };
  const found = problem({
    rule: 'Rule',
    about,
    summary: 'fails',
    cause,
    remedy: message,
    message,
    severity: 'critical',
  });
  return { ...found, status: isFiring ? 'firing' : 'resolved', sinceMs: 0, effects: [found.title] } as const;
});
const messages = fc
  .tuple(fc.array(item, { minLength: 1, maxLength: 3 }), fc.constantFrom(1, 1, 1, 1, 1, 6))
  .map(([items, times]): Message => ({
    nodeName: 'n'.repeat(63),
    clusterId: 'c'.repeat(36),
    group: 'workloads/shop',
    items: Array.from({ length: times }, () => items).flat(),
  }));

const cluster = 'x'.repeat(63);
const bodyOf = <T>(type: string, message: Message) =>
  requestOf(message, parseReceiver('r', { type, cluster, url: 'http://127.0.0.1/topic' })).body as T;

const UNPRINTABLE = /[\p{Cc}\p{Cs}\p{Zl}\p{Zp}\u202a-\u202e]/u;

/** Users can begin no line, and the first item is never left out. */
function assertText(whole: string, { items }: Message): void {
  for (const line of whole.split('\n')) {
    assert.doesNotMatch(line, UNPRINTABLE);
    assert.match(line, /^(\[x+\] )?(FIRING: |RESOLVED: |Cause: |Fix: |Reported: |- |… |Sent by |$)/);
    assert.doesNotMatch(line, /^FIRING: forged.*[^)]$/);
  }
  assert.ok(whole.replace(/^\[x+\] /, '').startsWith(`${items[0]?.status.toUpperCase()}: `));
}

describe('fuzzed alerts', function () {
  this.timeout(120_000);

  it('stay text for Slack, Discord, ntfy and a webhook, within their limits', async () => {
    await fuzz(messages, (message) => {
      const slack = bodyOf<{ text: string; mrkdwn: boolean }>('slack', message);
      assertText(slack.text, message);
      assert.doesNotMatch(slack.text, /[<>]|&(?!amp;|lt;|gt;)|@\w|\]\(/);
      assert.ok(slack.text.length <= 4_000 && !slack.mrkdwn);

      const discord = bodyOf<{ content: string; allowed_mentions: object }>('discord', message);
      const [before, inside = '', after, ...more] = discord.content.split('```');
      assert.deepEqual([before, after, more, discord.allowed_mentions], ['', '', [], { parse: [] }]);
      assertText(inside.trim(), message);
      assert.ok(discord.content.length <= 2_000 && !inside.includes('`'));

      const ntfy = bodyOf<{ title: string; message: string }>('ntfy', message);
      assertText(ntfy.message, message);
      assert.ok(Buffer.byteLength(ntfy.message) <= 4_096 && Buffer.byteLength(JSON.stringify(ntfy)) <= 8_192);
      assert.ok(!UNPRINTABLE.test(ntfy.title) && !ntfy.title.includes('=?'));

      const { alerts } = bodyOf<Notification>('webhook', message);
      assert.equal(alerts.length, message.items.length);
      for (const value of alerts.flatMap(({ labels, annotations }) => Object.values({ ...labels, ...annotations })))
        assert.ok(value.length <= 400 && !UNPRINTABLE.test(value));
    });
  });

  it('add no header to a mail', async () => {
    const receiver = parseReceiver('r', { type: 'smtp', url: 'smtp://127.0.0.1', from: 'a@b.org', to: 'c@d.org' });
    const property = async (message: Message) => {
      const mail = (await mailOf(message, receiver)).toString('latin1');
      const head = mail.slice(0, mail.indexOf('\r\n\r\n')).split('\r\n');
      assert.equal(
        head
          .flatMap((line) => (/^[ \t]/.test(line) ? [] : line.slice(0, line.indexOf(':'))))
          .toSorted()
          .join(),
        'Auto-Submitted,Content-Transfer-Encoding,Content-Type,Date,From,MIME-Version,Message-ID,Subject,To',
      );
      assert.ok(head.includes('Content-Type: text/plain; charset=utf-8'));
      for (const line of mail.split(/\r?\n/)) assert.match(line, /^[\t -~]{0,998}$/);
    };
    await fuzzAsync(messages, property, Math.ceil(30 * FUZZ_SCALE));
  });

  it('are refused for a bad URL without quoting it', async () => {
    const urls = mutated(['https://u:SECRET@[::1]:8/SECRET?SECRET', 'smtp://u:SECRET%2f@127.0.0.1:25']);
    await fuzz(fc.tuple(fc.constantFrom(...RECEIVER_TYPES), urls), ([type, url]) => {
      const mail = type === 'smtp' ? { from: 'a@b.org', to: 'c@d.org' } : {};
      try {
        assert.match(parseReceiver('r', { type, url: url.toString(), ...mail }).url.protocol, /^(http|smtp)s?:$/);
      } catch (error) {
        assert.ok(error instanceof InvalidReceiver, String(error));
        assert.ok(!error.message.includes('SECRET'));
      }
    });
  });
});
