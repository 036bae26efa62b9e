# Runs SQL and prints the first column of its rows:  query.pl FILE SQL

use strict;
use warnings;
use DBI;

my $database = DBI->connect("dbi:SQLite:dbname=$ARGV[0]", '', '', { RaiseError => 1 });
print "$_->[0]\n" for @{ $database->selectall_arrayref($ARGV[1]) };
