/** Runs work one at a time for each key. Keeps nothing of a key that has no work. */
export class Turns {
  private readonly last = new Map<string, Promise<unknown>>();

  run<T>(key: string, work: () => Promise<T>): Promise<T> {
    const mine = (this.last.get(key) ?? Promise.resolve()).then(work);
    // The caller receives a failure; the next in the queue only waits.
    const over: Promise<unknown> = mine
      .catch(() => undefined)
      .then(() => this.last.get(key) === over && this.last.delete(key));
    this.last.set(key, over);
    return mine;
  }

  async idle(): Promise<void> {
    await Promise.all(this.last.values());
  }
}
