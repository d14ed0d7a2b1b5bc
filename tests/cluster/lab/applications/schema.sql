-- The tables of bookings.py and prices.py.
CREATE TABLE bookings (key text PRIMARY KEY, payment bigint NOT NULL, amount integer NOT NULL);
CREATE TABLE prices (product text PRIMARY KEY, amount integer NOT NULL, version bigint NOT NULL);
