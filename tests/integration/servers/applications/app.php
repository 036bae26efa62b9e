<?php
// The application for PHP-FPM. Each request has a connection of its own.

[, $name, $number] = explode('/', $_SERVER['REQUEST_URI']);
$values = [(int) $number];
$sql = 'open';
try {
    $database = new PDO('sqlite:app.db', options: [PDO::SQLITE_ATTR_EXTENDED_RESULT_CODES => true]);
    foreach (json_decode(file_get_contents('statements.json'))->$name as $sql) {
        $filled = preg_replace_callback('/\$(\d)/', fn ($found) => $values[$found[1]], $sql);
        $values = array_merge($values, ...$database->query($filled)->fetchAll(PDO::FETCH_NUM));
    }
    $answer = ['code' => 0, 'values' => $values];
} catch (PDOException $error) {
    $message = ($database ?? new PDO('sqlite::memory:'))->query('SELECT dqlite_last_error()')->fetchColumn();
    $answer = ['code' => $error->errorInfo[1], 'sql' => $sql, 'message' => $message];
}
echo json_encode(['pid' => getmypid(), ...$answer]);
