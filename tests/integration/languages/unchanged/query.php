<?php
// Runs SQL and prints the first column of its rows:  query.php sqlite3|pdo|doctrine|laravel FILE SQL

function with_sqlite3(string $file, string $sql): iterable
{
    return (array) (new SQLite3($file))->querySingle($sql);
}

function with_pdo(string $file, string $sql): iterable
{
    return (new PDO("sqlite:$file"))->query($sql)->fetchAll(PDO::FETCH_COLUMN);
}

function with_doctrine(string $file, string $sql): iterable
{
    require 'Doctrine/DBAL/autoload.php';
    return Doctrine\DBAL\DriverManager::getConnection(['driver' => 'pdo_sqlite', 'path' => $file])->fetchFirstColumn($sql);
}

function with_laravel(string $file, string $sql): iterable
{
    require 'Illuminate/Database/autoload.php';
    file_exists($file) || touch($file);  // Laravel opens no file that is missing
    $manager = new Illuminate\Database\Capsule\Manager();
    $manager->addConnection(['driver' => 'sqlite', 'database' => $file]);
    return array_map(fn ($row) => current((array) $row), $manager->getConnection()->select($sql));
}

[, $driver, $file, $sql] = $argv;
foreach ("with_$driver"($file, $sql) as $value) {
    echo "$value\n";
}
