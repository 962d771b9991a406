/** Requests that other peers bring to this one because it is, or was, the sequencer. */
import { afterTerm } from './waiters.js';
import type { ReplicaContext } from './context.js';
import type { Message } from './messages.js';
import type { Answer } from './executions.js';
import type { LeaderTerm } from './leader-term.js';
import { bodyOf } from './requests.js';

export class ForwardedRequests {
  constructor(
    private readonly context: ReplicaContext,
    private readonly term: () => LeaderTerm | undefined,
  ) {}

  onWrite(from: string, { id, request, full }: Message & { t: 'write' }): void {
    const refuse = () => this.context.send(from, { t: 'reply', id, reply: null, bodyOf: null, revision: 0 });
    const term = this.term();
    if (!term) {
      refuse();
      return;
    }
    term.submit(id, request).then((answer) => this.reply(from, id, answer, full), afterTerm(this.context.log, refuse));
  }

  onRead(from: string, n: number): void {
    const refuse = () => this.context.send(from, { t: 'read-at', n, revision: null });
    const term = this.term();
    if (!term) {
      refuse();
      return;
    }
    term.readRevision().then(
      (revision) => {
        term.inform(from);
        this.context.send(from, { t: 'read-at', n, revision });
      },
      afterTerm(this.context.log, refuse),
    );
  }

  /** A voter gets the body from its own log; to others it is sent. */
  private reply(to: string, id: string, answer: Answer, full: boolean): void {
    const inLog = !full && answer.bodyOf !== null && this.term()?.view.voters.includes(to) === true;
    const body = inLog ? null : bodyOf(answer, this.context.state);
    this.term()?.inform(to);
    this.context.send(to, {
      t: 'reply',
      id,
      reply: { ...answer.reply, body },
      bodyOf: inLog ? answer.bodyOf : null,
      revision: answer.revision,
    });
  }
}
