// The messages between the pool and a worker. A worker answers each request once, in order.
// The frequent ones are arrays, because the names of properties would be copied with each message.

export type SqlValue = null | string | number | bigint | Uint8Array;
export type Statement = [sql: string, args: SqlValue[] | Map<string, SqlValue>];
export type Table = [columns: string[], columnTypes: string[], rows: SqlValue[][], rowsAffected: number, lastInsertRowid: bigint | undefined];

export interface Settings {
  url: string;
  timeout: number;
  setup: string;
}

export interface Begin {
  isReadOnly: boolean;
  foreignKeys: boolean;
}

/** What a connection can do. The first three actions need no `begin`. The actions listed after `begin` belong to its transaction. */
export interface Actions {
  execute(statement: Statement): Table;
  executeScript(sql: string): void;
  executeBatch(batch: [Begin, Statement[]]): Table[];

  begin(begin: Begin): void;
  run(statements: Statement[]): Table[];
  runScript(sql: string): void;
  openCursor(cursor: [id: number, Statement]): void;
  fetch(cursor: [id: number, count: number]): Table;
  closeCursor(id: number): void;
  commit(nothing: undefined): void;
  rollback(nothing: undefined): void;

  close(nothing: undefined): void;
}

export type Action = keyof Actions;
export type Argument<Name extends Action> = Parameters<Actions[Name]>[0];
export type Result<Name extends Action> = ReturnType<Actions[Name]>;

/** Only the first request of a client to a worker has the settings. They hold until `close`. */
export type Request = [clientId: number, action: Action, argument: unknown, settings: Settings | undefined];

/** An error as data, because a copy between threads would lose its properties. Without `rawCode`, it is a wrong argument. */
export interface Failure {
  message: string;
  code?: string;
  rawCode?: number;
  cause?: Failure | undefined;
}

export type Answer = [result: unknown, failure?: Failure];
