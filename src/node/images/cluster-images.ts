/** What the image manager needs to run images of the cluster's own registry. */

export interface LocatedImage {
  /** What the runtime pulls; it names the image by its digest. */
  readonly reference: string;
  /** The same image as pods name it. */
  readonly publicReference: string;
  readonly credentials: { readonly username: string; readonly password: string };
}

export interface ClusterImages {
  /** Rejects with the reason if a pod of this namespace may not use the image, or it is not there. */
  locate(image: string, namespace: string): Promise<LocatedImage>;
  /**
   * Whether this `host:port` is where the runtime gets such images. A pod that names it would bypass {@link locate}.
   */
  isEndpoint(domain: string): boolean;
}
