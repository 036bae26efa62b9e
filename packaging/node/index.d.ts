/** URI parameters of a replicated database. Only the most common ones are named here; all in docs/reference.md are accepted. */
export interface Parameters {
  listen?: string;
  join?: string | readonly string[];
  /** The path of the cluster key, or of a directory of certificates. Required, except on loopback; 'off' admits everyone. */
  tls?: string;
  /** A directory, a file of settings or s3://bucket/prefix, from which any moment can be restored. */
  archive?: string;
  /** 'fresh', the default, sees every earlier commit of any machine. 'local' may be stale, but works without a majority. */
  read?: 'fresh' | 'local' | 'linearizable';
  /** How long a commit waits for the cluster, such as '30s'. A number means milliseconds. */
  timeout?: string | number;
  [name: string]: string | number | readonly string[] | undefined;
}

export interface Options extends Parameters {
  /** The database to replicate when it is opened by its plain path. A trailing slash selects every database in that directory. */
  database?: string;
}

/** A connection from node:sqlite, better-sqlite3 or bun:sqlite. */
export interface Loader<Result = unknown> {
  loadExtension(path: string): Result;
}

/** A connection from the sqlite3 package, whose type declarations omit loadExtension. */
export interface AsynchronousLoader {
  parallelize(): unknown;
}

/** Loads the extension through a sqlite3 connection. Wait for the promise before opening other connections. */
export function load(db: AsynchronousLoader, options?: Options): Promise<void>;

/**
 * Loads the extension through any connection, for example to ':memory:'. Every connection opened afterward can use it.
 *
 * `options` are for drivers that do not accept URIs, and are set as environment variables. Pass them in the first call in the
 * process, on the main thread. A later call with different values throws an error.
 *
 * On macOS and Windows, nothing is loaded, and databases are plain files. An option or a variable that asks for a cluster or an
 * archive throws an error there.
 */
export function load<Result>(db: Loader<Result>, options?: Options): Result;

/** Returns the URI that opens a replicated database, for drivers that accept URIs. On macOS and Windows, it opens a plain file, or throws as load() does. */
export function uri(file: string, parameters?: Parameters): string;

/** The path of the extension library, for loading it by other means. The file exists only on Linux. */
export const path: string;
