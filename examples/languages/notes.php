<?php
// A node of a cluster in PHP:  php -d sqlite3.extension_dir=$PWD/build notes.php dqlite.so URI [TEXT]
// PDO takes URIs, and so do the frameworks built on it; the class SQLite3 does not, and only loads the extension here.

[, $extension, $uri] = $argv;
$text = $argv[3] ?? null;

$loader = new SQLite3(':memory:');
$loader->loadExtension($extension) || exit(1);
$database = new PDO("sqlite:$uri");  // the extension stays loaded: from here on the URI is all there is to it
if ($text !== null) {
    $add = $database->prepare('INSERT INTO note(text) VALUES(?)');
    $add->execute([$text]);
}
foreach ($database->query('SELECT id, text FROM note ORDER BY id') as $note) {
    echo "$note[id]: $note[text]\n";
}
