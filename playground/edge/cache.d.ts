/** Where the keys are, and how much may be kept of them. */
export interface Options {
  /** The URL of a member or load balancer, such as `https://config.example.com`, without a slash at its end. */
  endpoint: string;
  /** How the keys begin. All keys, if it is not given. */
  prefix?: string;
  /** Most bytes of memory that keys and values may take; 16 MiB if not given. */
  maxBytes?: number;
  /** Milliseconds after which the cache asks whether it has everything; 30,000 if not given. */
  refresh?: number;
  /** Accepts keys and values that are not UTF-8. Their bytes from 128 on become the lone surrogates U+DC80 to U+DCFF. */
  escapeBytes?: boolean;
  /** Headers of each request, such as `{ authorization: token }`, or a function that returns them. */
  headers?: Record<string, string> | (() => Record<string, string> | Promise<Record<string, string>>);
}

/** A key whose value is another one than before. Without a value, it was deleted. */
export interface Change {
  key: string;
  value: string | undefined;
}

/** All keys with a prefix, at one revision. */
export interface Cache {
  /** The value of a key at `revision`. */
  get(key: string): string | undefined;
  /** All keys with their values at `revision`, in no order. They stay the same while you go through them. */
  entries(): IterableIterator<[string, string]>;
  /** The revision of everything that the cache says now. */
  readonly revision: number;
  /** Milliseconds since the cluster had nothing newer. */
  age(): number;
  /** Why the last request has failed; null if it has not. The cache tries again by itself. */
  readonly error: string | null;
  /** Calls `listener` after each change. Returns a function that ends this. */
  on(event: 'change', listener: (changes: Change[]) => void): () => void;
  /** Ends all requests, without which Node.js does not exit. The cache goes on saying what it has. */
  close(): void;
}

/** Reads all keys with a prefix, and follows their changes. Fails if three tries in a row do. */
export function open(options: Options): Promise<Cache>;
