/** The requests that HAProxy has counted for each Service, from `show stat`. Pure. */

export interface RequestCounts {
  /** A reload starts another process, which counts from 0. */
  readonly process: string;
  readonly backends: readonly {
    readonly backend: string;
    readonly namespace: string;
    readonly service: string;
    readonly requests: number;
    /** Responses with 5xx. */
    readonly errors: number;
  }[];
}

/** An HTTP backend is named `NAMESPACE_SERVICE_PORT_DIGEST`; all others have fewer or more parts. */
export function backendsIn(csv: string): RequestCounts['backends'] {
  const [head = [], ...rows] = csv.split('\n').map((line) => line.split(','));
  const [total, failed] = [head.indexOf('stot'), head.indexOf('hrsp_5xx')];
  return rows.flatMap((row) => {
    const [backend = ''] = row;
    const [namespace = '', service = '', ...rest] = backend.split('_');
    const counts = { requests: Number(row[total]) || 0, errors: Number(row[failed]) || 0 };
    return rest.length === 2 ? [{ backend, namespace, service, ...counts }] : [];
  });
}
