/** Reads lines from the start of a stream, and then its remaining bytes. */
export class LeadingLines {
  private readonly chunks: AsyncIterator<Buffer>;
  private unread: Buffer = Buffer.alloc(0);

  constructor(
    stream: AsyncIterable<Buffer>,
    private readonly maxBytes: number,
  ) {
    this.chunks = stream[Symbol.asyncIterator]();
  }

  /** Rejects if the stream ends first, or the line is too long. */
  async line(): Promise<string> {
    const parts: Buffer[] = [];
    for (let size = 0; !this.unread.includes('\n');) {
      parts.push(this.unread);
      if ((size += this.unread.length) > this.maxBytes)
        throw new RangeError(`a line is longer than ${this.maxBytes} bytes`);
      const next = await this.chunks.next();
      if (next.done) throw new RangeError('the stream has ended early');
      this.unread = next.value;
    }
    const end = this.unread.indexOf('\n');
    parts.push(this.unread.subarray(0, end));
    this.unread = this.unread.subarray(end + 1);
    return Buffer.concat(parts).toString();
  }

  /** Rejects if the stream ends first. */
  async bytes(count: number): Promise<Buffer> {
    const parts = [this.unread];
    for (let size = this.unread.length; size < count; size += parts.at(-1)?.length ?? 0) {
      const next = await this.chunks.next();
      if (next.done) throw new RangeError('the stream has ended early');
      parts.push(next.value);
    }
    const all = parts.length > 1 ? Buffer.concat(parts) : this.unread;
    this.unread = all.subarray(count);
    return all.subarray(0, count);
  }

  async *rest(): AsyncGenerator<Buffer> {
    if (this.unread.length > 0) yield this.unread;
    yield* { [Symbol.asyncIterator]: () => this.chunks };
  }
}
