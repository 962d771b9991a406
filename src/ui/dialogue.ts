/** The confirmations that the page shows before an action, and the notices after it. */
import { signal } from '@preact/signals';
import type { PageClock } from './page-clock.js';

export interface Question {
  readonly title: string;
  readonly text: readonly string[];
  /** The output of a dry run. */
  readonly plan: string;
  /** The label of the confirm button. */
  readonly yes: string;
  readonly answer: (yes: boolean) => void;
}

export interface Notice {
  readonly id: number;
  readonly text: string;
  readonly failed: boolean;
}

const SHOWN_MS = 6_000;
const FAILURE_SHOWN_MS = 20_000;

export class Dialogue {
  readonly question = signal<Question | undefined>(undefined);
  readonly notices = signal<readonly Notice[]>([]);
  private count = 0;
  private session = 0;

  constructor(private readonly clock: PageClock) {}

  ask(title: string, text: readonly string[], yes: string, plan = ''): Promise<boolean> {
    return new Promise((resolve) => {
      const answer = (said: boolean) => {
        this.question.value = undefined;
        resolve(said);
      };
      this.question.value = { title, text, plan, yes, answer };
    });
  }

  /** Nothing that one user was asked or told is shown to the next. */
  forget(): void {
    this.session++;
    this.question.peek()?.answer(false);
    this.notices.value = [];
  }

  tell(text: string, failed = false): void {
    const notice = { id: this.count++, text, failed };
    this.notices.value = [...this.notices.value, notice];
    this.clock.timer(failed ? FAILURE_SHOWN_MS : SHOWN_MS, () => this.dismiss(notice.id));
  }

  dismiss(id: number): void {
    this.notices.value = this.notices.value.filter((one) => one.id !== id);
  }

  /** Runs an action and shows its result. Resolves with whether it succeeded. */
  async act(done: string, run: () => Promise<unknown>): Promise<boolean> {
    const { session } = this;
    try {
      await run();
      if (session === this.session) this.tell(done);
      return true;
    } catch (error) {
      if (session === this.session) this.tell(error instanceof Error ? error.message : String(error), true);
      return false;
    }
  }
}
