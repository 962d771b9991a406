/** What is recorded about a pod beside its log files. */

/** What is known of a pod whose logs are kept. */
export interface LoggedPod {
  readonly node: string;
  readonly namespace: string;
  readonly name: string;
  readonly uid: string;
  readonly labels: Readonly<Record<string, string>>;
}
