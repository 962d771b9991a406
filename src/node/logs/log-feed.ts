/**
 * The live output of this node's containers, for followers. A follower that falls behind is notified, and reads the
 * files again.
 */
import { lineJoiner, sortable, type LogLine } from '../runtime/cri-lines.js';
import type { LoggedPod } from './logged-pod.js';

export interface MergedLine {
  /** The time with nine fractional digits, so that text order is chronological. */
  readonly time: string;
  /** `NAMESPACE/POD/CONTAINER` */
  readonly source: string;
  readonly text: string;
}

export interface LogReader {
  wants(pod: LoggedPod, container: string): boolean;
  take(lines: readonly MergedLine[]): void;
}

export const sourceOf = ({ namespace, name }: LoggedPod, container: string): string =>
  `${namespace}/${name}/${container}`;

export class LogFeed {
  private readonly followers = new Set<LogReader>();

  /** Returns what receives the lines of one run of a container, and its end. */
  source(pod: LoggedPod, container: string): { take: (lines: readonly LogLine[]) => void; end: () => void } {
    const join = lineJoiner();
    const source = sourceOf(pod, container);
    let unfinished: LogLine | undefined;
    const take = (lines: readonly LogLine[]) => {
      const whole = lines.flatMap((line): MergedLine[] => {
        const text = join(line);
        unfinished = text === undefined ? line : undefined;
        return text === undefined ? [] : [{ time: sortable(line.time), source, text }];
      });
      for (const follower of this.followers) if (follower.wants(pod, container)) follower.take(whole);
    };
    // A program may end without a line break.
    return { take, end: () => unfinished && take([{ ...unfinished, text: '', partial: false }]) };
  }

  /** Follows the feed until the returned function is called. */
  follow(follower: LogReader): () => void {
    this.followers.add(follower);
    return () => this.followers.delete(follower);
  }
}
