// A client that runs statements in worker threads, so that the event loop never waits for a lock or for the cluster.
// Its methods are those of libSQL's client, which the adapters of Drizzle and Prisma call.

/** An integer is a bigint only if a number cannot hold it exactly. */
export type Value = null | string | number | bigint | ArrayBuffer;
/** A boolean is stored as 0 or 1, and a Date as milliseconds since 1970. undefined and NaN are refused. */
export type InValue = Value | boolean | Date | ArrayBufferView;
/** Values by position, or by name with or without the prefix. Every parameter needs a value. */
export type InArgs = readonly InValue[] | Readonly<Record<string, InValue>>;
export type InStatement = string | { sql: string; args?: InArgs | undefined; signal?: AbortSignal | undefined };
export type BatchStatement = InStatement | readonly [sql: string, args?: InArgs];

/** 'write' and 'deferred' take the write lock at once, so that the transaction cannot conflict. 'read' cannot write. */
export type TransactionMode = 'write' | 'read' | 'deferred';

/**
 * The values by name, and also by position. Only the names are enumerable.
 * A column has only its position if its name is `length`, a position, or the name of an earlier column.
 */
export interface Row {
  length: number;
  [index: number]: Value;
  [name: string]: Value;
}

export interface ResultSet {
  columns: string[];
  /** The declared types. An expression has an empty string. */
  columnTypes: string[];
  rows: Row[];
  rowsAffected: number;
  /** Defined only if this statement has inserted a row. For an upsert or a table WITHOUT ROWID, use RETURNING. */
  lastInsertRowid: bigint | undefined;
  toJSON(): unknown;
}

export interface ClientOptions {
  /** The result of uri(), or the path of a database that DQLITE_DATABASE or load() has named. */
  url: string;
  /** The milliseconds that a request waits for a worker, and then for the write lock. The default is 5000. */
  timeout?: number | undefined;
  /** SQL that each new connection runs, such as PRAGMAs. */
  setup?: string | undefined;
}

export interface TransactionOptions {
  /** Cancels the wait for a worker, or rolls the transaction back. A running statement or COMMIT is not interrupted. */
  signal?: AbortSignal | undefined;
  /** False turns foreign keys off for this transaction, as a migration that rebuilds a table needs. */
  foreignKeys?: boolean | undefined;
}

/** What a client and a transaction have in common. */
export interface Executor {
  /** Runs one statement. */
  execute(statement: InStatement, args?: InArgs): Promise<ResultSet>;
  /** Runs a script, and discards its rows. Outside a transaction, each statement commits by itself. */
  executeMultiple(sql: string): Promise<void>;
  /** Runs statements in order, up to the first error. On a client, they are one transaction. */
  batch(statements: readonly BatchStatement[], mode?: TransactionMode): Promise<ResultSet[]>;
  /** Like batch(). On a client, foreign keys are off meanwhile. */
  migrate(statements: readonly BatchStatement[]): Promise<ResultSet[]>;
}

/** Occupies a worker until commit() or rollback(). */
export interface Transaction extends Executor, AsyncDisposable {
  /** True once a commit or a rollback has begun. */
  readonly closed: boolean;
  /** Commits. The transaction ends even if the commit fails. */
  commit(): Promise<void>;
  /** Does nothing after commit(). If it fails, the transaction is rolled back, but what it has read may never have been committed. */
  rollback(): Promise<void>;
  /** Begins a rollback, and ignores its result. */
  close(): void;
}

export interface Client extends Executor, AsyncDisposable {
  readonly closed: boolean;
  readonly protocol: string;
  transaction(mode?: TransactionMode, options?: TransactionOptions): Promise<Transaction>;
  /** Commits if `work` returns, and rolls back if it throws. The error of a failed rollback replaces that of `work`. */
  withTransaction<Result>(work: (transaction: Transaction) => Result | PromiseLike<Result>, options?: TransactionOptions): Promise<Result>;
  /** Refuses new requests, waits for earlier ones, and closes the connections. A transaction that is still open after `timeout` is rolled back. */
  close(): Promise<void>;
  /** Accepts requests again after close(). */
  reconnect(): void;
  /** Always fails. It belongs to libSQL's embedded replicas, and Drizzle's types require it. */
  sync(): Promise<never>;
}

/** An error of SQLite, of the cluster or of the client. A wrong argument is a TypeError or a RangeError instead. */
export class DatabaseError extends Error {
  private constructor();
  /** The name in the manual, such as 'NO_QUORUM', or that of SQLite's primary code, such as 'SQLITE_CONSTRAINT'. */
  readonly code: string;
  /** The extended result code. */
  readonly rawCode: number;
}

/** Opens nothing until the first request. All clients of a thread share eight workers. */
export function createClient(options: ClientOptions): Client;

/**
 * 'retry': nothing was committed, and the transaction may be repeated.
 * 'unknown': it may have been committed.
 * 'elsewhere': nothing was committed, and only another machine can serve the request.
 */
export type ErrorClass = 'retry' | 'unknown' | 'elsewhere';

/** Accepts the errors of the client, node:sqlite and better-sqlite3, also as the cause of another error or inside Prisma's. */
export function classify(error: unknown): ErrorClass | undefined;

export interface RetryOptions {
  /** The milliseconds after which no attempt begins. The default is 30000. */
  timeout?: number | undefined;
  /** True if `work` may be committed twice. Only then is it repeated after an unknown outcome. */
  idempotent?: boolean | undefined;
  /** Prevents further attempts. */
  signal?: AbortSignal | undefined;
}

/**
 * Repeats `work`, which must be one transaction, after a transient error that means nothing was committed.
 * If an attempt had an unknown outcome and no later one succeeds, that error is thrown.
 */
export function retry<Result>(work: () => Result | PromiseLike<Result>, options?: RetryOptions): Promise<Result>;

/** The part of the module 'kysely' that the dialect uses. This package does not depend on Kysely. */
export interface KyselyModule<Adapter extends object, Introspector, Compiler> {
  SqliteAdapter: new () => Adapter;
  SqliteIntrospector: new (db: never) => Introspector;
  SqliteQueryCompiler: new () => Compiler;
}

export interface KyselyQuery {
  readonly sql: string;
  readonly parameters: readonly unknown[];
}

export interface KyselyResult<Shape> {
  rows: Shape[];
  numAffectedRows?: bigint;
  insertId?: bigint;
}

export interface KyselyConnection {
  executeQuery<Shape>(query: KyselyQuery, options?: { signal?: AbortSignal | undefined }): Promise<KyselyResult<Shape>>;
  streamQuery<Shape>(query: KyselyQuery, chunkSize: number, options?: { signal?: AbortSignal | undefined }): AsyncIterableIterator<KyselyResult<Shape>>;
}

export interface KyselyDriver {
  init(): Promise<void>;
  destroy(): Promise<void>;
  acquireConnection(): Promise<KyselyConnection>;
  releaseConnection(connection: KyselyConnection): Promise<void>;
  beginTransaction(connection: KyselyConnection, settings: { accessMode?: string | undefined }): Promise<void>;
  commitTransaction(connection: KyselyConnection): Promise<void>;
  rollbackTransaction(connection: KyselyConnection): Promise<void>;
  savepoint(connection: KyselyConnection, name: string): Promise<void>;
  rollbackToSavepoint(connection: KyselyConnection, name: string): Promise<void>;
  releaseSavepoint(connection: KyselyConnection, name: string): Promise<void>;
}

export interface KyselyDialect<Adapter, Introspector, Compiler> {
  createAdapter(): Adapter;
  createDriver(): KyselyDriver;
  createIntrospector(db: unknown): Introspector;
  createQueryCompiler(): Compiler;
}

/**
 * Returns a dialect for Kysely, and so for Better Auth. `kysely` is the module: `import * as kysely from 'kysely'`.
 * Rows are plain objects, and blobs are Buffers. Kysely's destroy() does not close the client.
 * If `target` is a transaction, Kysely's transactions are savepoints in it.
 */
export function kyselyDialect<Adapter extends object, Introspector, Compiler>(
  target: Client | Transaction,
  kysely: KyselyModule<Adapter, Introspector, Compiler>,
): KyselyDialect<Adapter, Introspector, Compiler>;
